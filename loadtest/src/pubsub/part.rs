//! Subscribers in processes of their own: a process may only open so many files, and has one event loop.
//!
//! A part is this program with the same arguments and two more. It speaks with the one that publishes by lines of JSON
//! on its standard output and input, and ends with the latter.

use std::{
    io::{self, Write},
    os::fd::AsFd,
    process::{Child, Command, Stdio},
    rc::Rc,
};

use anyhow::{Context, bail};
use heronry_client::connection::Transport;
use serde::{Deserialize, Serialize};
use tokio::{
    io::{AsyncBufReadExt, BufReader, Lines},
    net::unix::pipe,
    process::ChildStdout,
    sync::mpsc,
};

use super::{Complete, Completed, Heard, listen};
use crate::{
    measure::{
        generator::{Verdict, Watch},
        latency::Latencies,
    },
    traffic::End,
};

/// What a part is told.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum Order {
    /// The measured time begins.
    Begin,
    /// It ends.
    End,
}

/// What a part says.
#[derive(Debug, Serialize, Deserialize)]
enum Word {
    /// All have subscribed.
    Ready,
    /// All have an item.
    Complete(Complete),
    /// The measured time is over.
    Found(Found),
    /// It cannot go on.
    Failed(String),
}

/// What the subscribers of a process have found in the measured time.
#[derive(Debug, Serialize, Deserialize)]
pub struct Found {
    /// Notifications that they have received.
    pub notified: u64,
    /// Those that came again, or after the next item.
    pub misplaced: u64,
    /// From the write of the publisher to the read of each.
    pub each: Latencies,
    /// How the process fared.
    pub generator: Verdict,
}

impl Found {
    /// What was heard, in a process that fared like this.
    pub fn new(heard: &Heard, generator: Verdict) -> Self {
        Self {
            notified: heard.notified.get(),
            misplaced: heard.misplaced.get(),
            each: heard.each.borrow().clone(),
            generator,
        }
    }
}

/// A process with subscribers, as who publishes sees it. It ends with this.
#[derive(Debug)]
pub struct Part {
    process: Child,
    found: mpsc::UnboundedReceiver<Found>,
}

impl Part {
    /// Starts this program once more, with the arguments of this one and `arguments`, and waits until all of its
    /// subscribers have subscribed. From then on it says to `complete` when all have an item.
    ///
    /// # Errors
    /// When they cannot subscribe.
    pub async fn start(arguments: &[String], complete: mpsc::UnboundedSender<Completed>) -> anyhow::Result<Self> {
        let mut process = Command::new(std::env::current_exe()?)
            .args(std::env::args().skip(1))
            .args(arguments)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            // Its bar would be drawn over ours; what goes wrong it says in words.
            .stderr(Stdio::null())
            .spawn()
            .context("starting a process with subscribers")?;
        let said = process.stdout.take().context("no standard output")?;
        let mut lines = BufReader::new(ChildStdout::from_std(said)?).lines();
        let (finds, found) = mpsc::unbounded_channel();
        let part = Self { process, found };
        match next_word(&mut lines).await? {
            Some(Word::Ready) => {}
            Some(Word::Failed(why)) => bail!(why),
            _ => bail!("a process with subscribers did not start"),
        }
        tokio::task::spawn_local(async move {
            while let Ok(Some(word)) = next_word(&mut lines).await {
                // Errors mean that the run is over.
                let _ = match word {
                    Word::Complete(item) => complete.send(Ok(item)).is_ok(),
                    Word::Failed(why) => complete.send(Err(why)).is_ok(),
                    Word::Found(found) => finds.send(found).is_ok(),
                    Word::Ready => true,
                };
            }
            let _ = complete.send(Err("a process with subscribers has ended".to_owned()));
        });
        Ok(part)
    }

    /// The measured time begins.
    pub fn begin(&mut self) {
        self.order(Order::Begin);
    }

    /// The measured time ends.
    pub fn end(&mut self) {
        self.order(Order::End);
    }

    /// What was found, after [`Self::end`].
    ///
    /// # Errors
    /// When the process has ended.
    pub async fn found(&mut self) -> anyhow::Result<Found> {
        self.found.recv().await.context("a process with subscribers has ended")
    }

    /// Says something to the process. One that has ended is found out by what it does not answer.
    fn order(&mut self, order: Order) {
        let Some(orders) = &mut self.process.stdin else { return };
        let _ = serde_json::to_writer(&mut *orders, &order);
        let _ = orders.write_all(b"\n");
    }
}

impl Drop for Part {
    fn drop(&mut self) {
        // Both fail only when it has ended by itself.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

async fn next_word(lines: &mut Lines<BufReader<ChildStdout>>) -> anyhow::Result<Option<Word>> {
    let line = lines.next_line().await?;
    Ok(line.map(|line| serde_json::from_str(&line)).transpose()?)
}

/// What a part does: subscribes, listens, and says what it hears, until its standard input ends.
///
/// # Errors
/// When somebody cannot subscribe, or loses its session. It has been said then.
pub async fn take_part(subscribe: impl Future<Output = anyhow::Result<Vec<End<Transport>>>>) -> anyhow::Result<()> {
    let done = async {
        let subscribers = subscribe.await?;
        say(&Word::Ready)?;
        speak(subscribers).await
    };
    let ended = done.await;
    if let Err(error) = &ended {
        say(&Word::Failed(format!("{error:#}")))?;
    }
    ended
}

async fn speak(subscribers: Vec<End<Transport>>) -> anyhow::Result<()> {
    let (complete, mut completed) = mpsc::unbounded_channel();
    let heard = Rc::new(Heard::new(subscribers.len(), complete));
    let mut listening = std::pin::pin!(listen(subscribers, heard.clone()));
    // Orders are read in this event loop and first, so that no notification that follows one overtakes it.
    let orders = pipe::Receiver::from_owned_fd(io::stdin().as_fd().try_clone_to_owned()?)?;
    let mut orders = BufReader::new(orders).lines();
    let mut watch = None;
    loop {
        // All of these are cancel safe.
        tokio::select! {
            biased;
            order = orders.next_line() => {
                let Some(order) = order? else { return Ok(()) };
                match serde_json::from_str(&order)? {
                    Order::Begin => {
                        heard.clear();
                        watch = Some(Watch::start()?);
                    }
                    Order::End => {
                        let watch = watch.take().context("it has not begun")?;
                        say(&Word::Found(Found::new(&heard, watch.end()?)))?;
                    }
                }
            }
            Some(Ok(complete)) = completed.recv() => say(&Word::Complete(complete))?,
            stopped = &mut listening => return Err(stopped.into()),
        }
    }
}

/// A line for who publishes: short and seldom, so that it may be written at once.
fn say(word: &Word) -> io::Result<()> {
    let line = serde_json::to_string(word)? + "\n";
    let mut output = io::stdout().lock();
    output.write_all(line.as_bytes())?;
    output.flush()
}
