//! Turns a command's output into frames, within a share of one core that all terminals divide.
//!
//! A terminal works in turns: it reads, draws, and pauses in proportion to what that cost. Reading is much cheaper
//! than drawing, so a flood piles up in the [`Backlog`], which skips it, and Ctrl-C takes effect soon.

use std::sync::atomic::Ordering;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use meros_runtime::spawn::spawn_blocking;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::backlog::Backlog;
use super::command::Source;
use super::screen::{Screen, Size};
use super::sessions::Session;

/// Of one core.
const CPU_PERCENT_MAX: u32 = 20;
/// The lengths of a turn's parts.
const READING: Duration = Duration::from_millis(4);
const READING_FLOOD: Duration = Duration::from_millis(60);
const DRAWING: Duration = Duration::from_millis(15);
/// Reading is mostly waiting, so a piece counts for at most this.
const PIECE_COST: Duration = Duration::from_micros(200);
/// A longer turn means that its thread wasn't running.
const TURN_COST_MAX: Duration = Duration::from_millis(100);
/// Three of the agent's heartbeats. Each causes a frame, which keeps the browser's connection alive too.
const SILENCE_MAX: Duration = Duration::from_secs(90);

/// Each terminal that pauses holds a clone.
static PAUSING: LazyLock<Arc<()>> = LazyLock::new(Arc::default);

/// Sends frames until the command has ended.
///
/// # Errors
/// A message for the user.
pub(super) async fn show(
    mut source: Source,
    session: &Session,
    client: &mpsc::Sender<String>,
) -> Result<(), String> {
    let mut sizes = session.size.subscribe();
    let mut screen = Box::new(Screen::new(*sizes.borrow()));
    let (mut backlog, mut is_running) = (Backlog::default(), true);
    // For the first frame.
    sizes.mark_changed();
    while is_running || !backlog.is_empty() {
        if backlog.is_empty() && !backlog.is_flooded() {
            tokio::select! {
                piece = timeout(SILENCE_MAX, source.next()) => {
                    let piece = piece.map_err(|_| "The agent no longer answers.")??;
                    let Some(piece) = piece else { break };
                    backlog.push(&piece);
                }
                Ok(()) = sizes.changed() => {}
            }
        }
        let length = if backlog.is_flooded() { READING_FLOOD } else { READING };
        let (deadline, mut pieces) = (Instant::now() + length, 0);
        while is_running && Instant::now() < deadline {
            let Ok(piece) = timeout_at(deadline, source.next()).await else { break };
            match piece? {
                Some(piece) => backlog.push(&piece),
                None => is_running = false,
            }
            pieces += 1;
        }
        if session.is_interrupted.swap(false, Ordering::Relaxed) {
            backlog.interrupt();
        }
        if pieces == 0 {
            backlog.end_flood();
        }
        let size = *sizes.borrow_and_update();
        // A panic of the emulator ends only this terminal.
        let turn = spawn_blocking(move || {
            let drawn = draw(&mut screen, &mut backlog, size);
            (screen, backlog, drawn)
        });
        let (frame, drawing);
        (screen, backlog, (frame, drawing)) =
            turn.await.map_err(|_| "The terminal can't show this output.")?;
        client.send(frame).await.map_err(|_| "The page was closed.")?;
        pause(length.min(PIECE_COST * (pieces + 1)) + drawing).await;
    }
    Ok(())
}

/// Returns a line of JSON, and the time that it took.
fn draw(screen: &mut Screen, backlog: &mut Backlog, size: Size) -> (String, Duration) {
    let began = Instant::now();
    screen.resize(size);
    backlog.skip_excess();
    loop {
        screen.write(&backlog.take());
        if backlog.is_empty() || screen.needs_frame() || began.elapsed() >= DRAWING {
            break;
        }
    }
    let frame = serde_json::to_string(&screen.frame()).expect("all keys are strings");
    (frame + "\n", began.elapsed())
}

async fn pause(cost: Duration) {
    let pausing = Arc::clone(&PAUSING);
    let terminals = (Arc::strong_count(&pausing) - 1) as u32;
    sleep(cost.min(TURN_COST_MAX) * terminals * 100 / CPU_PERCENT_MAX).await;
}
