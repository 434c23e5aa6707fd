//! No code: the dependencies in `Cargo.toml` are the purpose of this package.
