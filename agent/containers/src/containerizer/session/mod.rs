//! Sessions of the built-in runtime: `exec` starts a further command in a container, and `attach` connects to
//! its main process. Both use `streams`.

mod attach;
mod exec;
mod streams;
