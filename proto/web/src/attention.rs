//! An entry of a list of problems.

#[derive(Debug, Clone)]
pub struct Problem {
    pub kind: &'static str,
    pub name: String,
    pub state: String,
    pub detail: String,
}

pub fn problem(kind: &'static str, name: &str, state: &str, detail: String) -> Problem {
    Problem { kind, name: name.to_owned(), state: state.to_owned(), detail }
}
