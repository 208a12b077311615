//! Platforms such as `linux/arm/v7`, and which of them run on which.
//!
//! The agent prefers the plain variant of its architecture, then the newest variant that its
//! processor runs, then an older architecture such as 386, and last an entry without a platform.

use std::fmt;
use std::str::FromStr;

use serde::Deserialize;

/// An operating system, an architecture and its variant, each under its usual name.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Deserialize)]
#[serde(from = "Declared")]
pub struct Platform {
    os: String,
    architecture: String,
    /// Empty for the first variant of amd64 and arm64.
    variant: String,
}

/// As an index or a configuration has it.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Declared {
    os: String,
    architecture: String,
    variant: String,
}

impl Platform {
    /// What is missing is the host's.
    fn new(os: &str, architecture: &str, variant: &str) -> Self {
        let [os, architecture, variant] = [os, architecture, variant].map(str::to_ascii_lowercase);
        let is_number = variant.starts_with(|c: char| c.is_ascii_digit());
        let variant = if is_number { format!("v{variant}") } else { variant };
        let named = if architecture.is_empty() { std::env::consts::ARCH } else { &architecture };
        let (architecture, variant) = match (named, &*variant) {
            ("x86_64" | "x86-64" | "amd64", "v1") => ("amd64", ""),
            ("x86_64" | "x86-64", variant) => ("amd64", variant),
            ("aarch64" | "arm64", "v8" | "v8.0") => ("arm64", ""),
            ("aarch64", variant) => ("arm64", variant),
            ("i386" | "x86", _) => ("386", ""),
            ("arm", "") | ("armhf", _) => ("arm", "v7"),
            ("armel", _) => ("arm", "v6"),
            ("powerpc64", variant) => ("ppc64le", variant),
            same => same,
        };
        let os = if os.is_empty() { "linux".to_owned() } else { os };
        Self { os, architecture: architecture.to_owned(), variant: variant.to_owned() }
    }

    pub(crate) fn host() -> Self {
        Self::new("", "", "")
    }

    /// Whether its programs run on this host without an emulator.
    pub fn is_native(&self) -> bool {
        Self::preferred(None).contains(self)
    }

    pub(crate) fn is_linux(&self) -> bool {
        self.os == "linux"
    }

    /// What may be pulled for `wanted` or else for the host, the best first.
    pub(crate) fn preferred(wanted: Option<&Self>) -> Vec<Self> {
        wanted.map_or_else(|| Self::host().on_processor(amd64_level()), Self::and_older)
    }

    /// Docker takes the plain variant, so those for newer processors are only a substitute for it.
    fn on_processor(&self, level: u32) -> Vec<Self> {
        let newer = (2..=level).rev().map(|level| self.with("amd64", &format!("v{level}")));
        let mut all = self.and_older();
        all.splice(1..1, newer);
        all
    }

    fn and_older(&self) -> Vec<Self> {
        let level = self.variant.strip_prefix('v').and_then(|it| it.parse::<u8>().ok());
        let down = |architecture, levels: std::ops::Range<u8>| {
            levels.rev().map(move |level| self.with(architecture, &format!("v{level}")))
        };
        let mut all = vec![self.clone()];
        match &*self.architecture {
            "amd64" => {
                all.extend(down("amd64", 1..level.unwrap_or(1)).chain([self.with("386", "")]));
            }
            "arm64" => all.extend([self.with("arm64", "")].into_iter().chain(down("arm", 5..9))),
            "arm" => all.extend(down("arm", 5..level.unwrap_or(5))),
            _ => {}
        }
        all
    }

    fn with(&self, architecture: &str, variant: &str) -> Self {
        Self::new(&self.os, architecture, variant)
    }
}

/// The microarchitecture level of the x86-64 psABI.
#[cfg(target_arch = "x86_64")]
fn amd64_level() -> u32 {
    macro_rules! has {
        ($($feature:tt)*) => { $(is_x86_feature_detected!($feature))&&* };
    }
    let levels = [
        has!("cmpxchg16b" "popcnt" "sse3" "sse4.1" "sse4.2" "ssse3"),
        has!("avx" "avx2" "bmi1" "bmi2" "f16c" "fma" "lzcnt" "movbe"),
        has!("avx512f" "avx512bw" "avx512cd" "avx512dq" "avx512vl"),
    ];
    1 + levels.into_iter().take_while(|has| *has).map(u32::from).sum::<u32>()
}

#[cfg(not(target_arch = "x86_64"))]
fn amd64_level() -> u32 {
    0
}

impl From<Declared> for Platform {
    fn from(declared: Declared) -> Self {
        Self::new(&declared.os, &declared.architecture, &declared.variant)
    }
}

impl FromStr for Platform {
    type Err = String;

    /// Reads the value of `docker run --platform`.
    fn from_str(text: &str) -> Result<Self, String> {
        let is_word = |part: &str| {
            (1..=32).contains(&part.len())
                && part.bytes().all(|it| it.is_ascii_alphanumeric() || b"_-.".contains(&it))
        };
        let lower = text.to_ascii_lowercase();
        let platform = match lower.splitn(4, '/').collect::<Vec<_>>()[..] {
            _ if !lower.split('/').all(is_word) => None,
            [os @ ("linux" | "windows" | "darwin")] => Some(Self::new(os, "", "")),
            [architecture] => Some(Self::new("", architecture, "")),
            [os, architecture] => Some(Self::new(os, architecture, "")),
            [os, architecture, variant] => Some(Self::new(os, architecture, variant)),
            _ => None,
        };
        platform.filter(Self::is_linux).ok_or_else(|| {
            format!("{:?} is not a platform of Linux such as linux/arm64", format!("{text:.80}"))
        })
    }
}

impl fmt::Display for Platform {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.32}/{:.32}", self.os, self.architecture)?;
        if self.variant.is_empty() { Ok(()) } else { write!(f, "/{:.32}", self.variant) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(platforms: &[Platform]) -> String {
        let names = platforms.iter().map(|it| it.to_string().replace("linux/", ""));
        Vec::from_iter(names).join(" ")
    }

    #[test]
    fn a_platform_also_takes_older_ones() {
        for (text, taken) in [
            ("linux/amd64", "amd64 386"),
            ("Linux/x86_64/v3", "amd64/v3 amd64/v2 amd64 386"),
            ("arm", "arm/v7 arm/v6 arm/v5"),
            ("linux/arm/6", "arm/v6 arm/v5"),
            ("linux/arm64/v9", "arm64/v9 arm64 arm/v8 arm/v7 arm/v6 arm/v5"),
            ("linux/riscv64", "riscv64"),
        ] {
            assert_eq!(list(&Platform::preferred(Some(&text.parse().expect(text)))), taken);
        }
        assert_eq!("aarch64".parse::<Platform>(), "linux/arm64/v8".parse());
        for text in ["", "linux/", "windows/amd64", "windows", "linux/a b", "linux/arm/v7/x"] {
            assert!(text.parse::<Platform>().is_err(), "{text}");
        }
    }

    #[test]
    fn a_host_takes_only_the_variants_that_its_processor_has() {
        let host = Platform::new("", "amd64", "");
        assert_eq!(list(&host.on_processor(1)), "amd64 386");
        assert_eq!(list(&host.on_processor(3)), "amd64 amd64/v3 amd64/v2 386");
    }
}
