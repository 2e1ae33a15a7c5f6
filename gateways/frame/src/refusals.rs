//! The log of refused logins, for all protocols of a process: lines of the target `login`, which fail2ban reads
//! (`docs/operate/connections.md`).

use std::{
    collections::BTreeMap,
    net::IpAddr,
    sync::Mutex,
    time::{Duration, Instant},
};

use crate::lock;

/// The time for which the bounds below hold.
const PERIOD: Duration = Duration::from_secs(60);

/// Lines about one address in a period, for wrong credentials and for other reasons each. Beyond: they are counted.
const LINES_PER_ADDRESS_MAX: u32 = 10;

/// Lines in a period, for wrong credentials and for other reasons each. Beyond: they are counted.
const LINES_MAX: u32 = 600;

/// Characters of a client's text that a line repeats.
const TEXT_CHARS_MAX: usize = 128;

/// For wrong credentials, for other reasons, and for explanations: a flood of connections does not hide the guessing of
/// passwords.
static BUDGETS: [Mutex<Budget>; 3] = [const { Mutex::new(Budget::new()) }; 3];

/// A login that was refused.
#[derive(Clone, Debug)]
pub struct RefusedLogin {
    /// The client's address.
    pub address: IpAddr,
    /// What it speaks.
    pub protocol: &'static str,
    /// Why it was refused.
    pub reason: &'static str,
    /// The account or user name that it has named, if any.
    pub account: Box<str>,
    /// Its MQTT client identifier or the identity of its pre-shared key, if any.
    pub client: Box<str>,
}

/// The lines of the present period.
pub(crate) struct Budget {
    began: Option<Instant>,
    lines: u32,
    by_address: BTreeMap<IpAddr, u32>,
    /// Refusals without a line since the last line.
    omitted: u64,
}

impl RefusedLogin {
    /// The reason for wrong credentials.
    pub const NOT_AUTHORIZED: &str = "not-authorized";

    /// Of a client that has named nothing.
    pub fn of(address: IpAddr, protocol: &'static str, reason: &'static str) -> Self {
        Self {
            address,
            protocol,
            reason,
            account: Box::default(),
            client: Box::default(),
        }
    }

    /// Writes its line, unless there have been too many. The client's texts come last, quoted and escaped.
    pub fn log(&self) {
        let address = self.address.to_canonical();
        let budget = &BUDGETS[usize::from(self.reason != Self::NOT_AUTHORIZED)];
        let Some(omitted) = lock(budget).take(address, Instant::now()) else {
            return;
        };
        let (account, client) = (shortened(&self.account), shortened(&self.client));
        let (protocol, reason, omitted) = (self.protocol, self.reason, Some(omitted).filter(|count| *count > 0));
        tracing::info!(target: "login", %address, %protocol, %reason, omitted, account, client, "login refused");
    }

    /// Writes why a token or the hook has not let it in, unless there have been too many lines.
    pub fn explain(&self, method: &str, why: &str) {
        let address = self.address.to_canonical();
        let Some(omitted) = lock(&BUDGETS[2]).take(address, Instant::now()) else {
            return;
        };
        let (why, account, client) = (shortened(why), shortened(&self.account), shortened(&self.client));
        let (protocol, reason, omitted) = (self.protocol, self.reason, Some(omitted).filter(|count| *count > 0));
        tracing::info!(
            target: "login", %address, %protocol, %method, %reason, omitted, why, account, client, "login not verified"
        );
    }
}

impl Budget {
    pub(crate) const fn new() -> Self {
        Self {
            began: None,
            lines: 0,
            by_address: BTreeMap::new(),
            omitted: 0,
        }
    }

    /// Takes a line, and says how many were omitted before it.
    pub(crate) fn take(&mut self, address: IpAddr, now: Instant) -> Option<u64> {
        if self.began.is_none_or(|began| now >= began + PERIOD) {
            (self.began, self.lines, self.by_address) = (Some(now), 0, BTreeMap::new());
        }
        if self.lines >= LINES_MAX || self.by_address.get(&address) >= Some(&LINES_PER_ADDRESS_MAX) {
            self.omitted += 1;
            return None;
        }
        self.lines += 1;
        *self.by_address.entry(address).or_default() += 1;
        Some(std::mem::take(&mut self.omitted))
    }
}

/// As much of a client's text as a line repeats.
pub(crate) fn shortened(text: &str) -> &str {
    let end = text.char_indices().nth(TEXT_CHARS_MAX);
    &text[..end.map_or(text.len(), |(at, _)| at)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_bounded_for_one_address_and_for_all_and_the_rest_is_counted() {
        let (mut budget, now) = (Budget::new(), Instant::now());
        let address = |number: u32| IpAddr::from(number.to_be_bytes());
        assert_eq!((0..25).filter_map(|_| budget.take(address(0), now)).count(), 10);
        assert_eq!(budget.take(address(1), now), Some(15));
        let others = (2..1002).filter_map(|number| budget.take(address(number), now));
        assert_eq!(others.count(), 589);
        assert_eq!(budget.take(address(0), now + PERIOD), Some(411));
    }
}
