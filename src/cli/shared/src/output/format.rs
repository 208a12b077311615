//! The output formats of verbs.

use serde_json::Value;

#[derive(Debug, Clone, Copy, Default, clap::Args)]
pub struct Format {
    /// The format: `wide` adds columns, `json` and `yaml` have all fields
    #[arg(short, long, value_enum, default_value_t, value_name = "FORMAT", ignore_case = true)]
    output: Output,
    /// The same as --output json
    #[arg(long, conflicts_with = "output")]
    json: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, clap::ValueEnum)]
enum Output {
    #[default]
    Table,
    Wide,
    Json,
    Yaml,
}

impl Format {
    /// Whether the output is for programs.
    pub fn is_data(self) -> bool {
        self.json || matches!(self.output, Output::Json | Output::Yaml)
    }

    pub fn is_wide(self) -> bool {
        self.output == Output::Wide
    }

    /// A time of an API for a table: how long ago, unless the table is wide.
    pub fn time(self, time: &str) -> String {
        if self.is_wide() && !time.is_empty() { time.to_owned() } else { super::numbers::ago(time) }
    }

    /// Prints one of possibly several documents.
    pub fn print(self, value: &Value) {
        let text = self.yaml(value).unwrap_or_else(|| format!("{value:#}\n"));
        super::print::print(format_args!("{text}"));
    }

    /// The same as text, with JSON on one line.
    pub fn compact(self, value: &Value) -> String {
        self.yaml(value).unwrap_or_else(|| format!("{value}\n"))
    }

    fn yaml(self, value: &Value) -> Option<String> {
        (self.output == Output::Yaml).then(|| format!("---\n{}", yaml(value)))
    }
}

pub fn yaml(value: &Value) -> String {
    // JSON is also YAML.
    serde_saphyr::to_string(value).unwrap_or_else(|_| format!("{value}\n"))
}

/// Prints JSON, indented.
pub fn print_json(value: &serde_json::Value) {
    outln!("{value:#}");
}
