//! The command-line programs.

/// The client.
pub mod sicli {
    pub use sisyphus_sicli::main;
}

/// The server.
pub mod sisyphus {
    pub use sisyphus_server_cli::main;
}
