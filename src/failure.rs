//! How a command fails.

/// One sentence for the person who typed it, and the exit code.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) text: String,
    pub(crate) code: u8,
}

impl Failure {
    pub(crate) fn used_wrongly(text: impl std::fmt::Display) -> Self {
        Self { text: format!("{text}; see holdfast --help"), code: 2 }
    }

    /// The same, followed by what to do next.
    pub(crate) fn advise(self, next: &str) -> Self {
        Self { text: format!("{}; {next}", self.text), ..self }
    }
}

impl<E: std::error::Error> From<E> for Failure {
    fn from(error: E) -> Self {
        Self { text: error.to_string(), code: 1 }
    }
}

pub(crate) type Outcome = Result<(), Failure>;

pub(crate) fn fail<T>(text: impl Into<String>) -> Result<T, Failure> {
    Err(Failure { text: text.into(), code: 1 })
}
