//! Log writer: a bounded queue of lines before standard error, and the thread that empties it. Whoever reads the log
//! may stop to do so; no thread that logs waits for that.

use std::{
    io::{self, Write},
    mem,
    sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError},
    thread,
    time::Duration,
};

use super::metrics;

/// How long is waited before a reader that takes nothing now is tried again, where its end of the pipe does not block.
const TRY_AGAIN: Duration = Duration::from_millis(20);

/// Takes lines and never waits. Clones write to the same queue.
#[derive(Clone, Debug)]
pub(super) struct LogWriter(Arc<Queue>);

#[derive(Debug)]
struct Queue {
    /// Bytes of lines that wait; as many may be under way. Full: lines are dropped and counted, until there is room
    /// again.
    bytes_max: usize,
    lines: Mutex<Lines>,
    /// There is something to write.
    filled: Condvar,
    /// Everything has been written.
    emptied: Condvar,
}

#[derive(Debug, Default)]
struct Lines {
    waiting: Vec<u8>,
    /// How many wait.
    count: u64,
    /// How many came after those and were dropped.
    dropped: u64,
    /// Whether others are being written.
    writing: bool,
}

/// What is to be written next.
struct Taken {
    lines: Vec<u8>,
    count: u64,
    /// Lines that are missing after these.
    dropped: u64,
}

impl LogWriter {
    /// Starts the thread that writes to `out`.
    ///
    /// # Errors
    /// When the operating system gives no thread.
    pub(super) fn start(out: impl Write + Send + 'static, bytes_max: usize) -> io::Result<Self> {
        let queue = Arc::new(Queue {
            bytes_max,
            lines: Mutex::default(),
            filled: Condvar::new(),
            emptied: Condvar::new(),
        });
        let writer = Self(Arc::clone(&queue));
        thread::Builder::new()
            .name("log".to_owned())
            .spawn(move || queue.write_to(out))?;
        Ok(writer)
    }

    /// Takes a line with its end.
    pub(super) fn put(&self, line: &[u8]) {
        let queue = &self.0;
        let mut lines = queue.lines();
        // Once one is missing the next ones are, too: then one place in the log says how many.
        if lines.dropped > 0 || lines.waiting.len() + line.len() > queue.bytes_max {
            lines.dropped += 1;
            drop(lines);
            return metrics::lines_dropped(1);
        }
        lines.waiting.extend_from_slice(line);
        lines.count += 1;
        drop(lines);
        queue.filled.notify_one();
    }

    /// Waits until everything has been written, but no longer than `timeout`. Says whether it has.
    pub(super) fn flush(&self, timeout: Duration) -> bool {
        let is_busy = |lines: &mut Lines| lines.writing || lines.has_news();
        let waited = self.0.emptied.wait_timeout_while(self.0.lines(), timeout, is_busy);
        !waited.unwrap_or_else(PoisonError::into_inner).1.timed_out()
    }
}

/// A line at a time, as `tracing_subscriber` writes them.
impl Write for LogWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        // An event is one line whatever its fields hold, so no text of a client can pass for another line.
        match line.strip_suffix(b"\n").filter(|text| text.contains(&b'\n')) {
            Some(text) => {
                let parts: Vec<_> = text.split(|byte| *byte == b'\n').collect();
                self.put(&[&parts.join(&b"\\n"[..]), &b"\n"[..]].concat());
            }
            None => self.put(line),
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Queue {
    fn write_to(&self, mut out: impl Write) {
        let mut written = Vec::new();
        loop {
            let taken = self.take(written);
            if taken.dropped > 0 {
                // It is the first to come after those that are written now.
                tracing::warn!(
                    lines = taken.dropped,
                    "log lines were dropped here, because nobody read them in time"
                );
            }
            if write_all(&mut out, &taken.lines).is_err() {
                metrics::lines_dropped(taken.count);
            }
            written = taken.lines;
        }
    }

    /// Waits for lines; `written` is where the next ones are put.
    fn take(&self, mut written: Vec<u8>) -> Taken {
        written.clear();
        let mut lines = self.lines();
        lines.writing = false;
        if !lines.has_news() {
            self.emptied.notify_all();
        }
        let waited = self.filled.wait_while(lines, |lines| !lines.has_news());
        let mut lines = waited.unwrap_or_else(PoisonError::into_inner);
        lines.writing = true;
        Taken {
            lines: mem::replace(&mut lines.waiting, written),
            count: mem::take(&mut lines.count),
            dropped: mem::take(&mut lines.dropped),
        }
    }

    fn lines(&self) -> MutexGuard<'_, Lines> {
        self.lines.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Lines {
    fn has_news(&self) -> bool {
        self.count > 0 || self.dropped > 0
    }
}

/// As [`Write::write_all`], also where whoever started the process has made the pipe one that does not block.
fn write_all(out: &mut impl Write, mut bytes: &[u8]) -> io::Result<()> {
    while !bytes.is_empty() {
        match out.write(bytes) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(length) => bytes = &bytes[length..],
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => thread::sleep(TRY_AGAIN),
            Err(error) => return Err(error),
        }
    }
    out.flush()
}

#[cfg(test)]
mod tests {
    use std::{
        io::{PipeReader, Read as _, pipe},
        time::Instant,
    };

    use super::*;

    const PATIENCE: Duration = Duration::from_secs(30);

    /// A writer to a pipe, whose other end nobody reads yet.
    fn unread(bytes_max: usize) -> (LogWriter, PipeReader) {
        let (reader, pipe) = pipe().unwrap();
        (LogWriter::start(pipe, bytes_max).unwrap(), reader)
    }

    #[test]
    fn lines_come_whole_and_in_order_and_a_flush_waits_for_them() {
        let (writer, mut reader) = unread(1 << 20);
        let reading = thread::spawn(move || {
            let mut read = vec![0; 60_000];
            reader.read_exact(&mut read).unwrap();
            read
        });
        let lines: Vec<_> = (0..10_000).map(|n| format!("{n:05}\n")).collect();
        lines.iter().for_each(|line| writer.put(line.as_bytes()));
        assert!(writer.flush(PATIENCE));
        assert_eq!(reading.join().unwrap(), lines.concat().into_bytes());
    }

    #[test]
    fn nobody_waits_for_a_reader_that_has_stopped_and_what_is_kept_is_bounded() {
        let (writer, _reader) = unread(10_000);
        let line = [b'x'; 1000];
        // Until the pipe takes no more.
        while writer.flush(Duration::from_millis(100)) {
            writer.put(&line);
        }
        // Whoever waited for it would never end.
        (0..10_000).for_each(|_| writer.put(&line));
        let lines = writer.0.lines();
        assert!(lines.waiting.len() <= 10_000, "{}", lines.waiting.len());
        assert!(lines.dropped > 9_000, "{}", lines.dropped);
        drop(lines);
        let began = Instant::now();
        assert!(!writer.flush(Duration::from_millis(10)));
        assert!(began.elapsed() < PATIENCE);
    }

    #[test]
    fn a_reader_that_is_gone_is_no_reason_to_stop() {
        let (writer, reader) = unread(10_000);
        drop(reader);
        for _ in 0..100 {
            writer.put(&[b'x'; 1000]);
            assert!(writer.flush(PATIENCE));
        }
    }
}
