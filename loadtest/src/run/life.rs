//! The life of a device: it connects, is served, loses its connection, and comes back.

use std::{
    future::poll_fn,
    io,
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use heronry_client::connection::Transport;
use heronry_mqtt::QoS;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::timeout,
};

use super::{
    Failure,
    alarms::NEVER,
    device::{Device, Message, between},
    outcome::Phase,
    payload::PAYLOAD_BYTES_MAX,
    route::{Cause, Setback},
    schedule::exponential,
    world::Note,
};
use crate::{measure::machine::monotonic_us, traffic::READ_BUFFER};

/// No message is added to so many unwritten bytes; it waits in the schedule.
const BATCH_BYTES: usize = 64 * 1024;
/// With so many unwritten bytes nothing is read, since that would add acknowledgements.
const OUT_BYTES_MAX: usize = 2 * PAYLOAD_BYTES_MAX;
/// The pause after a failure doubles from the first to the longest. A device waits for half of it or more.
const PAUSE_US_MIN: u64 = 200_000;
const PAUSE_US_MAX: u64 = 5_000_000;
/// After so many failures in a row, without one success of any device, the server is taken to be the wrong one.
const FAILURES_MAX: u32 = 5;

/// A protocol, with what a device remembers in it from one connection to the next. All output goes to [`Device::out`].
pub(super) trait Session: Default {
    /// Connects, and logs in or begins to. [`Device::become_ready`] is called here or in [`receive`](Self::receive).
    async fn connect(&mut self, device: &mut Device) -> Result<Transport, Setback>;

    /// Handles bytes from the server.
    fn receive(&mut self, device: &mut Device, bytes: &[u8]) -> Result<(), Setback>;

    /// Writes a message, for the first time or again, and sets its id. Gives the size of its payload.
    fn publish(&mut self, device: &mut Device, message: &mut Message) -> usize;

    /// Writes the oldest message in flight that the server lacks, and says whether there was one.
    fn resend(&mut self, device: &mut Device) -> bool {
        let Some(mut message) = device.in_flight.get(device.written).copied() else {
            return false;
        };
        self.publish(device, &mut message);
        device.in_flight[device.written] = message;
        device.written += 1;
        device.count(|counts| counts.resent += 1);
        true
    }

    /// Writes a sign of life, and says whether the server answers it.
    fn ping(&mut self, device: &mut Device) -> bool;

    /// Ends the session.
    fn leave(&mut self, device: &mut Device);
}

/// A device with all that it needs to stay connected. Times are by [`monotonic_us`].
pub(super) struct Life<S> {
    device: Device,
    session: S,
    /// When the next attempt is due.
    attempt_at: u64,
    /// Failures since the last connection that was of use.
    failures: u32,
    /// When the connection was established, when churn ends it, and when it was last written to.
    connected_at: u64,
    life_us: u64,
    written_at: u64,
    /// Since when an answer is awaited without anything coming.
    awaits_since: u64,
    /// The time of its alarm.
    alarm: u64,
    /// A storm has cut it off, so it does not wait for other devices to log in.
    is_in_storm: bool,
    /// It has nothing left to do in the drain.
    is_finished: bool,
}

enum Ending {
    /// By churn or a storm.
    Cut,
    Lost(Setback),
    /// The run is over.
    Left,
}

impl<S: Session> Life<S> {
    /// Boxed, since an `async fn` has room for its arguments twice.
    pub(super) fn new(device: Device) -> Box<Self> {
        Box::new(Self {
            attempt_at: device.wanted_at,
            device,
            session: S::default(),
            failures: 0,
            connected_at: NEVER,
            life_us: NEVER,
            written_at: 0,
            awaits_since: NEVER,
            alarm: NEVER,
            is_in_storm: false,
            is_finished: false,
        })
    }

    /// Runs until the phase is [`Phase::Done`], or the task is aborted.
    ///
    /// A socket that the server has closed stays until the device's next turn to log in. Real devices close theirs with
    /// their own processors. Here thousands would do so at once, with the processors that the surviving nodes need.
    pub(super) async fn run(mut self: Box<Self>) {
        let mut socket: Option<Transport> = None;
        loop {
            poll_fn(|cx| self.poll_pause(cx)).await;
            if !self.is_in_storm {
                self.device.permit = self.device.world.logins.clone().acquire_owned().await.ok();
            }
            drop(socket.take());
            // A login needs some kilobytes, which an idle task is not to have.
            let connected = Box::pin(self.connect()).await;
            let ending = match connected {
                Ok(transport) => self.serve(socket.insert(transport)).await,
                Err(setback) => Ending::Lost(setback),
            };
            socket = socket.filter(|_| matches!(&ending, Ending::Lost(setback) if setback.is_closed));
            match ending {
                Ending::Left => return,
                Ending::Cut => self.stay_away(),
                Ending::Lost(setback) => self.try_again(&setback),
            }
            self.forget_connection();
        }
    }

    fn poll_pause(&self, cx: &Context<'_>) -> Poll<()> {
        let world = &self.device.world;
        // The drain does not wait for a device that is away on purpose.
        let at = match self.failures {
            0 => self.attempt_at.min(world.times.get().end),
            _ => self.attempt_at,
        };
        match world.phase.get() {
            Phase::Done => world.alarms.set(self.device.id, NEVER, cx.waker()),
            _ if at <= monotonic_us() => return Poll::Ready(()),
            _ => world.alarms.set(self.device.id, at, cx.waker()),
        }
        Poll::Pending
    }

    async fn connect(&mut self) -> Result<Transport, Setback> {
        let (device, now) = (&mut self.device, monotonic_us());
        (device.attempted_at, device.wanted_at) = (now, device.wanted_at.min(now));
        device.window = device.plan().publish.as_ref().map_or(0, |publish| publish.in_flight);
        device.keep_alive_seconds = device.plan().keep_alive_seconds;
        let patience = Duration::from_micros(device.world.patience_us);
        let transport = timeout(patience, self.session.connect(device)).await;
        let transport = transport.map_err(|_| self.silence())??;
        let churn_us = self.device.plan().churn_us as f64;
        if churn_us > 0.0 {
            self.life_us = exponential(&mut self.device.random, churn_us) as u64;
        }
        self.connected_at = monotonic_us();
        self.written_at = self.connected_at;
        Ok(transport)
    }

    fn serve(&mut self, transport: &mut Transport) -> impl Future<Output = Ending> {
        poll_fn(move |cx| match self.step(cx, transport) {
            Ok(None) => Poll::Pending,
            Ok(Some(ending)) => Poll::Ready(ending),
            Err(setback) => Poll::Ready(Ending::Lost(setback)),
        })
    }

    /// Does all that can be done now, and sets the alarm for the rest.
    fn step(&mut self, cx: &mut Context<'_>, transport: &mut Transport) -> Result<Option<Ending>, Setback> {
        let (phase, now) = (self.device.world.phase.get(), monotonic_us());
        // A storm makes all cuts due at one moment, and a late cut is part of no latency.
        if self.alarm <= now && phase == Phase::Measure && self.cut_at() > now {
            self.device
                .world
                .tally
                .borrow_mut()
                .lateness
                .record(between(self.alarm, now));
        }
        if phase == Phase::Done {
            self.session.leave(&mut self.device);
            // The goodbye is a courtesy, and nothing waits for it.
            let _ = self.write(cx, transport, now);
            return Ok(Some(Ending::Left));
        }
        if self.cut_at() <= now {
            self.is_in_storm = self.storm_at() <= now;
            // The connection is reset, and leaves no socket in TIME_WAIT.
            let _ = transport.socket().set_zero_linger();
            return Ok(Some(Ending::Cut));
        }
        // tokio ends this loop after its budget of reads, and wakes the task again.
        loop {
            let has_read = self.read(cx, transport)?;
            let now = monotonic_us();
            self.send(now);
            self.write(cx, transport, now)?;
            if !has_read {
                break;
            }
        }
        let gives_up_at = self.awaits_since.saturating_add(self.device.world.patience_us);
        if gives_up_at <= now {
            return Err(self.silence());
        }
        let device = &self.device;
        let is_idle = device.is_ready && device.in_flight.is_empty() && device.out.is_empty();
        if phase == Phase::Drain && is_idle && device.next_due() == NEVER && !self.is_finished {
            self.is_finished = true;
            device.world.tally.borrow_mut().finished += 1;
        }
        let sends_at = match self.has_room() {
            true if device.written < device.in_flight.len() => now,
            true => device.next_due(),
            false => NEVER,
        };
        self.alarm = sends_at
            .min(self.ping_at())
            .min(self.cut_at())
            .min(gives_up_at)
            .max(now);
        device.world.alarms.set(device.id, self.alarm, cx.waker());
        Ok(None)
    }

    /// Reads once, and says whether anything was there.
    fn read(&mut self, cx: &mut Context<'_>, transport: &mut Transport) -> Result<bool, Setback> {
        if self.device.out.len() > OUT_BYTES_MAX {
            return Ok(false);
        }
        READ_BUFFER.with_borrow_mut(|buffer| {
            let mut read = ReadBuf::new(buffer);
            if Pin::new(transport).poll_read(cx, &mut read)?.is_pending() {
                return Ok(false);
            }
            if read.filled().is_empty() {
                return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
            }
            self.awaits_since = NEVER;
            self.session.receive(&mut self.device, read.filled()).map(|()| true)
        })
    }

    /// Adds to the output what has to be sent again, what is due, and a ping.
    fn send(&mut self, now: u64) {
        while self.has_room() {
            let device = &mut self.device;
            if self.session.resend(device) {
                continue;
            }
            let Some(mut message) = device.take_due(now) else { break };
            let bytes = self.session.publish(device, &mut message) as u64;
            device.count(|counts| {
                counts.sent += 1;
                counts.sent_bytes += bytes;
            });
            if device.qos() != QoS::AtMostOnce {
                device.in_flight.push_back(message);
                device.written += 1;
            }
        }
        let is_asked = self.ping_at() <= now && self.session.ping(&mut self.device);
        if is_asked || !self.device.is_ready || !self.device.in_flight.is_empty() {
            self.awaits_since = self.awaits_since.min(now);
        }
    }

    /// Writes as much as the socket takes.
    fn write(&mut self, cx: &mut Context<'_>, transport: &mut Transport, now: u64) -> io::Result<()> {
        let out = &mut self.device.out;
        while !out.is_empty() {
            match Pin::new(&mut *transport).poll_write(cx, out)? {
                Poll::Pending => return Ok(()),
                Poll::Ready(0) => return Err(io::ErrorKind::WriteZero.into()),
                Poll::Ready(count) => drop(out.drain(..count)),
            }
            self.written_at = now;
        }
        *out = Vec::new();
        // TLS may hold records that the socket has not taken. It wakes the task when there is room.
        let _ = Pin::new(transport).poll_flush(cx)?;
        Ok(())
    }

    fn has_room(&self) -> bool {
        let device = &self.device;
        device.is_ready && device.written < device.window.into() && device.out.len() < BATCH_BYTES
    }

    fn ping_at(&self) -> u64 {
        match u64::from(self.device.keep_alive_seconds) {
            seconds @ 1.. if self.device.is_ready && self.device.out.is_empty() => {
                self.written_at + seconds * 1_000_000
            }
            _ => NEVER,
        }
    }

    fn storm_at(&self) -> u64 {
        let start = self.device.world.times.get().start;
        let storm_at = self.device.plan().storm_us.map(|after| start.saturating_add(after));
        storm_at.filter(|at| *at > self.connected_at).unwrap_or(NEVER)
    }

    /// When the scenario ends this connection: only while messages are due.
    fn cut_at(&self) -> u64 {
        let times = self.device.world.times.get();
        let churn_at = self.connected_at.max(times.start).saturating_add(self.life_us);
        let at = churn_at.min(self.storm_at());
        if at < times.end && self.device.is_ready {
            at
        } else {
            NEVER
        }
    }

    fn silence(&self) -> Setback {
        let patience = humantime::format_duration(Duration::from_micros(self.device.world.patience_us));
        Setback::new(Cause::Broken, format!("the server did not answer within {patience}"))
    }

    fn stay_away(&mut self) {
        self.failures = 0;
        self.attempt_at = monotonic_us() + self.device.plan().offline_us;
        self.device.wanted_at = self.attempt_at;
    }

    /// Counts a setback, ends the run if it is hopeless, and else plans an attempt at the next address.
    fn try_again(&mut self, setback: &Setback) {
        let (device, now) = (&mut self.device, monotonic_us());
        if device.is_ready {
            device
                .world
                .tally
                .borrow_mut()
                .count_disconnect(device.group, &setback.text);
            device.note(Note::Disconnect, &setback.text);
            (device.wanted_at, self.is_in_storm) = (now, false);
            // A server that ends each connection at once gets longer pauses, too.
            if now - self.connected_at > PAUSE_US_MAX || (device.was_acknowledged && device.in_flight.is_empty()) {
                self.failures = 0;
            }
        } else {
            device.count(|counts| counts.connect_failures += 1);
            device.note(Note::ConnectFailure, &setback.text);
            device.world.tally.borrow_mut().last_setback = Some(device.sentence(&setback.text));
        }
        self.failures += 1;
        self.judge(setback);
        let pause = (PAUSE_US_MIN << (self.failures - 1).min(16)).min(PAUSE_US_MAX);
        let asked = match setback.cause {
            Cause::Busy(Some(wait)) => wait.as_micros() as u64,
            _ => 0,
        };
        self.attempt_at = now + asked + self.device.random.u64(pause / 2..=pause);
        self.device.turn = self.device.turn.wrapping_add(1);
    }

    /// Ends the run for a setback that trying again will not cure. What has worked before is expected to work again.
    fn judge(&self, setback: &Setback) {
        let (device, text) = (&self.device, &setback.text);
        let is_unproven = !device.route().is_proven.get();
        let has_published = device.is_ready && !device.in_flight.is_empty();
        let is_group_unheard = device.world.tally.borrow().counts[device.group].acknowledged == 0;
        match setback.cause {
            Cause::Starved if device.was_ready => device.world.tally.borrow_mut().starvation = Some(text.clone()),
            Cause::Starved => device.world.fail(Failure::Generator(device.sentence(text))),
            Cause::Refused if !device.was_ready || (device.is_ready && !device.was_acknowledged) => device.fail(text),
            Cause::Unreachable if is_unproven && self.failures as usize >= device.route().used.addresses.len() => {
                device.fail(text);
            }
            Cause::Broken if is_unproven && self.failures >= FAILURES_MAX => {
                device.fail(&format!("{text}; are `protocol` and `tls` those of this port?"));
            }
            // MQTT 3.1.1 has no other way to refuse a publish.
            Cause::Broken if has_published && is_group_unheard && self.failures >= FAILURES_MAX => {
                device.fail("the server closes the connection at every publish; may the device publish to its topic, and so many bytes?");
            }
            _ => {}
        }
    }

    fn forget_connection(&mut self) {
        let device = &mut self.device;
        let tally = &mut *device.world.tally.borrow_mut();
        tally.connected -= u64::from(std::mem::take(&mut device.is_ready));
        tally.finished -= u64::from(std::mem::take(&mut self.is_finished));
        (device.permit, device.written, device.out) = (None, 0, Vec::new());
        (self.awaits_since, self.alarm) = (NEVER, NEVER);
    }
}
