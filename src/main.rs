//! The entry point. docs/architecture.md shows the crates.

use std::process::ExitCode;

fn main() -> ExitCode {
    holdfast_tools::cli::main()
}
