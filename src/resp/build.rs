//! Builds Lua with the settings in `script/table_hashes.h`.
//!
//! `lua-src` takes flags for the compiler only from the environment, which a program cannot safely change for itself. So this one
//! starts itself again with them.

use std::{env, io, process::Command};

/// The argument of the second start.
const COMPILE: &str = "compile";

const FLAGS: &str = " -Iscript -DLUA_USER_H=<table_hashes.h>";

fn main() -> io::Result<()> {
    if env::args().any(|argument| argument == COMPILE) {
        compile();
        return Ok(());
    }
    println!("cargo::rerun-if-changed=script/table_hashes.h");
    let mut flags = env::var_os("CFLAGS").unwrap_or_default();
    flags.push(FLAGS);
    let mut again = Command::new(env::current_exe()?);
    let status = again.arg(COMPILE).env("CFLAGS", flags).status()?;
    assert!(status.success(), "cannot compile Lua");
    Ok(())
}

fn compile() {
    let lua = lua_src::Build::new().build(lua_src::Lua51);
    println!(
        "cargo::rustc-link-search=native={}",
        lua.lib_dir().display()
    );
    for library in lua.libs() {
        // Whole, because the linker reads this crate before `mlua`, which calls the library.
        println!("cargo::rustc-link-lib=static:+whole-archive={library}");
    }
}
