//! Generates the protobuf code, which only the feature `wire` needs.

#[cfg(feature = "wire")]
mod codegen;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    #[cfg(feature = "wire")]
    codegen::generate()?;
    Ok(())
}
