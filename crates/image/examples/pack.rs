//! Packs a program into an image: `pack DIRECTORY PROGRAM [ARGUMENT]…`
//!
//! Prints the image's measurements. Requires apt, unless the input files are supplied through the
//! environment variables of [`ImageBuilder`](mosaik_image::ImageBuilder).

use std::process::ExitCode;

fn main() -> ExitCode {
    let mut words = std::env::args().skip(1);
    let (Some(directory), Some(program)) = (words.next(), words.next()) else {
        eprintln!("usage: pack DIRECTORY PROGRAM [ARGUMENT]…");
        return ExitCode::FAILURE;
    };
    let image = mosaik_image::debian()
        .with_program(program)
        .with_args(words)
        .with_artifacts_output_path(directory);
    match image.try_build() {
        Ok(Some(built)) => {
            println!("mrtd   {}", built.mrtd);
            println!("rtmr1  {}", built.rtmr1);
            println!("rtmr2  {}", built.rtmr2);
            println!("start  {}", built.bundle_path.display());
            ExitCode::SUCCESS
        }
        Ok(None) => {
            eprintln!("TDX_IMAGE_SKIP is set");
            ExitCode::SUCCESS
        }
        Err(why) => {
            eprintln!("{why}");
            ExitCode::FAILURE
        }
    }
}
