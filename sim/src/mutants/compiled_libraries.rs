//! Reuses compiled libraries from another target directory.
//!
//! A scratch tree has its own target directory, because cargo would confuse its packages with those of the repository.
//! Both need the same libraries, and compiling them takes most of the build time.
//!
//! Libraries are hard-linked, because compilers and linkers replace files instead of modifying them. Files that cargo
//! modifies are copied with their modification time.

use std::path::Path;

use super::files;

/// The name prefix of this repository's packages, which differ in the scratch tree.
const OWN_PACKAGES: &str = "sisyphus";

/// The folder of a profile directory in which cargo keeps `PACKAGE/HASH/{fingerprint,out,run}`.
const UNITS: &str = "build";

/// The extensions of compiled libraries.
const LIBRARY_EXTENSIONS: [&str; 3] = ["rlib", "rmeta", "so"];

/// Links the libraries of one profile directory (such as `target/debug`) into another one. Does nothing if the source has
/// no libraries or the destination exists.
pub(super) fn reuse(from: &Path, to: &Path) -> Result<(), String> {
    let (from, units) = (from.join(UNITS), to.join(UNITS));
    if to.exists() || !from.exists() {
        return Ok(());
    }
    for file in files::below(&from)? {
        let package = file.iter().next().unwrap_or_default();
        if package.to_string_lossy().starts_with(OWN_PACKAGES) {
            continue;
        }
        let (old, new) = (from.join(&file), units.join(&file));
        let extension = file.extension().unwrap_or_default().to_string_lossy();
        match LIBRARY_EXTENSIONS.contains(&&*extension) {
            true => files::link(&old, &new)?,
            false => files::copy_with_time(&old, &new)?,
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn libraries_are_reused_and_own_packages_are_not() {
        let place = tempfile::tempdir().unwrap();
        let from = place.path().join("from");
        let to = place.path().join("to");
        let libraries = [
            "build/bytes/1/fingerprint/lib-bytes",
            "build/bytes/1/out/bytes-1.d",
            "build/bytes/1/out/libbytes-1.rlib",
        ];
        let own = [
            "build/sisyphus/2/fingerprint/lib-sisyphus",
            "build/sisyphus-sim/3/out/seeds-3",
            "sim",
        ];
        for name in libraries.iter().chain(&own) {
            files::write(&from.join(name), b"x").unwrap();
        }
        reuse(&from, &to).unwrap();
        let mut reused = files::below(&to).unwrap();
        reused.sort();
        assert_eq!(reused, libraries.map(Path::new));
        // An existing directory is not changed.
        files::write(&from.join("build/new/4/out/libnew-4.rlib"), b"x").unwrap();
        reuse(&from, &to).unwrap();
        assert_eq!(files::below(&to).unwrap().len(), libraries.len());
    }
}
