//! Size: formats numbers of bytes. Pure.

use crate::cli::Form;

/// The bytes as that form shows them: short for people, exact for programs.
#[must_use]
pub fn shown(bytes: u64, form: Form) -> String {
    match form {
        Form::Table => cli::size::approximate(bytes),
        Form::Plain | Form::Json | Form::Ndjson => bytes.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn programs_get_bytes() {
        assert_eq!(shown(1024, Form::Plain), "1024");
        assert_eq!(shown(1024, Form::Table), "1.0 KiB");
    }
}
