//! Prints the lines of tasks.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::io;

use futures_util::{StreamExt, stream};
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::raw;

use super::source::{AgentClients, Source};
use super::task_log::{Kind, Line, Selection, TaskLog};

/// How many outputs are searched for their first line at once.
const OPENING_MAX: usize = 64;
const BUFFER_BYTES: usize = 64 << 10;
/// A longer line is broken, if lines have prefixes.
const LINE_BYTES_MAX: usize = 1 << 20;

/// Which lines are printed, and how.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Style {
    pub(super) selection: Selection,
    pub(super) has_timestamps: bool,
    /// Also the task's standard error goes to standard output.
    pub(super) is_joined: bool,
    /// The command goes on if its standard output is closed.
    pub(super) outlives_reader: bool,
}

/// What a task writes, as far as it was printed.
pub(crate) struct Output {
    pub(super) task: Source,
    style: Style,
    /// Put before each line, if several tasks are shown. Only whole lines are printed then.
    prefix: Option<String>,
    /// `None` until the agent has answered.
    log: Option<TaskLog>,
    /// For each stream, a line whose end hasn't been written yet.
    unfinished: [Vec<u8>; 2],
    has_warned: bool,
}

/// Collects lines for one write.
struct Printer {
    style: Style,
    kind: Kind,
    buffer: Vec<u8>,
}

/// Prints what the tasks have written so far, in the order of time. Fails only after it has printed all that can be
/// read: an agent that fails hides no output of the others.
pub(super) async fn print_all(
    outputs: &mut [Output],
    agents: &AgentClients<'_>,
) -> Result<(), Failure> {
    let Some(mut printer) = outputs.first().map(|it| Printer::new(it.style)) else { return Ok(()) };
    let opening = outputs.iter_mut().map(async |output| {
        output.open(agents).await?;
        output.next().await
    });
    let firsts: Vec<_> = stream::iter(opening).buffered(OPENING_MAX).collect().await;
    let (mut result, mut heads, mut order) = (Ok(()), Vec::new(), BinaryHeap::new());
    let mut keep =
        |index: usize, next: Result<Option<Line>, Failure>, order: &mut BinaryHeap<_>| {
            let line = next.unwrap_or_else(|failure| {
                result = std::mem::replace(&mut result, Ok(())).and(Err(failure));
                None
            });
            line.inspect(|line| order.push(Reverse((line.time, index))))
        };
    for (index, first) in firsts.into_iter().enumerate() {
        heads.push(keep(index, first, &mut order));
    }
    while let Some(Reverse((_, index))) = order.pop() {
        if let Some(line) = heads[index].take() {
            printer.print(line.kind, &line.bytes)?;
        }
        heads[index] = keep(index, outputs[index].next().await, &mut order);
    }
    printer.flush().and(result)
}

impl Output {
    pub(crate) fn new(task: Source, style: Style, prefix: Option<String>) -> Self {
        Self { task, style, prefix, log: None, unfinished: Default::default(), has_warned: false }
    }

    pub(super) fn is_open(&self) -> bool {
        self.log.is_some()
    }

    /// Prints what was added since the last call.
    pub(super) async fn print_new(&mut self, agents: &AgentClients<'_>) -> Result<(), Failure> {
        self.open(agents).await?;
        let Some(log) = &mut self.log else { return Ok(()) };
        log.follow_on(&agents.get(&self.task).await?);
        let mut printer = Printer::new(self.style);
        loop {
            match self.next().await {
                Ok(Some(line)) => printer.print(line.kind, &line.bytes)?,
                end => return printer.flush().and(end.map(drop)),
            }
        }
    }

    /// Prints last lines that have no end.
    pub(super) fn print_rest(&mut self) -> Result<(), Failure> {
        let mut printer = Printer::new(self.style);
        for (kind, line) in [Kind::Stdout, Kind::Stderr].into_iter().zip(&mut self.unfinished) {
            if !line.is_empty() {
                line.push(b'\n');
                printer.print(kind, &std::mem::take(line))?;
            }
        }
        printer.flush()
    }

    async fn open(&mut self, agents: &AgentClients<'_>) -> Result<(), Failure> {
        let (None, Some(sandbox)) = (&self.log, self.task.sandbox()) else { return Ok(()) };
        let (id, agent) = (&self.task.key.id, agents.get(&self.task).await?);
        let log = self.log.insert(TaskLog::open(id, &agent, &sandbox, self.style.selection).await?);
        match self.task.had_output && !log.exists {
            true => Err(Failure::new(format!("the agent has no output of {id}"))
                .hint("the task never started, or its sandbox was deleted")),
            false => Ok(()),
        }
    }

    /// The next text to print. `None`: there is nothing more for now.
    async fn next(&mut self) -> Result<Option<Line>, Failure> {
        while let Some(log) = &mut self.log
            && let Some(line) = log.next().await?
        {
            let Style { selection: Selection { since, until, .. }, has_timestamps, .. } =
                self.style;
            let needs_time = has_timestamps || since.or(until).is_some();
            if needs_time && line.time.is_none() && !std::mem::replace(&mut self.has_warned, true) {
                let id = &self.task.key.id;
                errln!(
                    "the output of {id} has no recorded times, and is printed without regard to them"
                );
            }
            if let Some(line) = self.format(line) {
                return Ok(Some(line));
            }
        }
        Ok(None)
    }

    /// `None`: it waits for the end of its line.
    fn format(&mut self, mut line: Line) -> Option<Line> {
        if let (true, Some(time)) = (self.style.has_timestamps && line.is_start, line.time) {
            line.bytes.splice(..0, format!("{time} ").into_bytes());
        }
        let Some(prefix) = &self.prefix else { return Some(line) };
        let whole = &mut self.unfinished[line.kind as usize];
        if whole.is_empty() {
            whole.extend(prefix.bytes());
        }
        whole.append(&mut line.bytes);
        if whole.len() > LINE_BYTES_MAX && !whole.ends_with(b"\n") {
            whole.push(b'\n');
        }
        whole.ends_with(b"\n").then(|| Line { bytes: std::mem::take(whole), ..line })
    }
}

impl Printer {
    fn new(style: Style) -> Self {
        Self { style, kind: Kind::Stdout, buffer: Vec::new() }
    }

    fn print(&mut self, kind: Kind, bytes: &[u8]) -> Result<(), Failure> {
        let kind = if self.style.is_joined { Kind::Stdout } else { kind };
        if kind != self.kind || self.buffer.len() >= BUFFER_BYTES {
            self.flush()?;
        }
        self.kind = kind;
        self.buffer.extend(bytes);
        Ok(())
    }

    fn flush(&mut self) -> Result<(), Failure> {
        let bytes = std::mem::take(&mut self.buffer);
        match self.kind {
            Kind::Stderr => raw::write(&mut io::stderr(), &bytes).map(drop),
            Kind::Stdout if self.style.outlives_reader => {
                raw::write(&mut io::stdout(), &bytes).map(drop)
            }
            Kind::Stdout => raw::print(&bytes),
        }
    }
}

#[cfg(test)]
mod tests {
    use meros_proto::time::Timestamp;

    use super::*;

    #[test]
    fn with_a_prefix_each_stream_waits_for_the_end_of_its_line() {
        let style = Style { has_timestamps: true, ..Style::default() };
        let mut output = Output::new(Source::default(), style, Some("a | ".to_owned()));
        for (kind, is_start, written, shown) in [
            (Kind::Stdout, true, "on", None),
            (Kind::Stderr, true, "two\n", Some("a | 1970-01-01T00:00:00.000Z two\n")),
            (Kind::Stdout, false, "e\n", Some("a | 1970-01-01T00:00:00.000Z one\n")),
        ] {
            let line =
                Line { kind, time: Some(Timestamp::default()), is_start, bytes: written.into() };
            assert_eq!(output.format(line).map(|it| it.bytes), shown.map(Vec::from), "{written:?}");
        }
    }
}
