//! Uses of contracts: each is counted before it is made, and statements are signed sums of the counts.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::contracts::{self, ContractRow};
use super::evaluation::{Asker, Evaluation, Kind, Record, quoted};
use super::proposals::YEARS_MAX;
use super::{Result, keys};
use heronry_broker_engine::engine::Event;
use heronry_broker_engine::link::trust::{Step, Use};
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::trust::requests::{GetStatement, SignedStatement};
use heronry_xmpp::xep::trust::{ContractStatus, Decimal, Rate, Statement, StatementLine, Time, jose};

/// The rows of one contract, at most.
const MONTHS_MAX: usize = (YEARS_MAX as usize + 1) * 12;

/// Characters of `2027-01` and `2027-01-31`.
const MONTH: usize = 7;
const DAY: usize = 10;

/// The uses of a contract in one month.
#[derive(Serialize, Deserialize)]
struct MonthRow {
    /// The contract's id, a space, and the month.
    name: String,
    /// By date.
    days: BTreeMap<String, u64>,
}

impl Record for MonthRow {
    const KIND: Kind = Kind::Month;

    fn name(&self) -> String {
        self.name.clone()
    }
}

/// Counts a use or refuses it, and sends it back. It comes exactly once, as a durable effect.
pub(super) fn count(cx: &mut Evaluation<'_>, mut use_: Use) {
    if let Err(error) = add_one(cx, &mut use_) {
        cx.start_over();
        use_.refusal = Some(
            error
                .text
                .map_or_else(|| "the use cannot be counted".to_owned(), String::from),
        );
    }
    cx.caused.events.push(Event::ContractUse(if use_.refusal.is_some() {
        "refused"
    } else {
        "counted"
    }));
    let thing = use_.thing.clone();
    cx.step_to(&thing, Step::Counted(use_));
}

/// The same for all parties, as long as no use is added and the key is not rotated.
pub(super) fn statement(
    cx: &mut Evaluation<'_>,
    asker: &Asker,
    GetStatement { id, period }: GetStatement,
) -> Result<SignedStatement> {
    let row = contracts::known_to(cx, asker, &id)?;
    if !row.summary.unsigned.is_empty() {
        return Err(StanzaError::conflict().with_text("not all parties have signed, so there is no statement"));
    }
    let period = period.filter(|period| period != "all").unwrap_or_default();
    let first_day = format!("{period}{}", "1970-01-01".get(period.len()..).unwrap_or_default());
    if ![0, 4, MONTH, DAY].contains(&period.len()) || !first_day.parse().is_ok_and(|it| date(it) == first_day) {
        return Err(StanzaError::bad_request().with_text(format!(
            "{} is no period such as 2027, 2027-01 or 2027-01-31",
            quoted(&period)
        )));
    }
    let price = row.document(cx)?.terms.price;
    let amounts = price
        .as_ref()
        .map(|price| [price.per_use, price.once].map(|it| it.unwrap_or_default().0));
    let [per_use, once] = amounts.unwrap_or_default();
    let months = cx.all::<MonthRow>(&format!("{id} {}", &period[..period.len().min(MONTH)]), MONTHS_MAX)?;
    let days = months
        .into_iter()
        .flat_map(|month| month.days)
        .map(|(day, uses)| (day, uses, per_use * u128::from(uses)));
    let beginning = (row.since != 0 && once != 0).then(|| (date(Time::of_micros(row.since)), 0, once));
    let mut sums: BTreeMap<String, (u64, u128)> = BTreeMap::new();
    for (day, uses, amount) in days.chain(beginning).filter(|(day, ..)| day.starts_with(&period)) {
        let sum = sums
            .entry(day[..if period.len() < MONTH { MONTH } else { DAY }].to_owned())
            .or_default();
        *sum = (sum.0 + uses, sum.1 + amount);
    }
    let priced = |amount| price.as_ref().map(|_| Decimal(amount));
    let line = |(period, (uses, amount)): (&String, &(u64, u128))| StatementLine {
        period: period.clone(),
        uses: *uses,
        amount: priced(*amount),
    };
    let mut statement = Statement {
        is_final: row.summary.status.is_over() || date(cx.now)[..period.len()] > *period,
        period: if period.is_empty() { "all".to_owned() } else { period },
        contract: id,
        terms: row.digest,
        lines: sums.iter().map(line).collect(),
        uses: sums.values().map(|(uses, _)| uses).sum(),
        amount: priced(sums.values().map(|(_, amount)| amount).sum()),
        currency: price.as_ref().map(|price| price.currency.clone()),
        csv: String::new(),
    };
    let csv = statement.to_csv();
    statement.csv = jose::digest(&csv);
    let signature = keys::attest(cx, &statement)?;
    Ok(SignedStatement {
        statement,
        signature,
        csv,
    })
}

/// Deletes the counts of a contract.
pub(super) fn delete_all(cx: &mut Evaluation<'_>, contract: &str) -> Result<()> {
    for month in cx.all::<MonthRow>(&format!("{contract} "), MONTHS_MAX)? {
        cx.rows.delete(cx.key(Kind::Month, &month.name));
    }
    Ok(())
}

fn add_one(cx: &mut Evaluation<'_>, use_: &mut Use) -> Result<()> {
    let (id, refuse) = (&use_.contract, |text: String| {
        Err(StanzaError::forbidden().with_text(text))
    });
    let mut row: ContractRow = contracts::existing(cx, id)?;
    match (row.summary.status, row.summary.uses) {
        (ContractStatus::Active, _) if cx.now < row.summary.until => {}
        (ContractStatus::Exhausted, Some(uses)) => {
            return refuse(format!("all {uses} uses of the contract {id} are made"));
        }
        _ => return refuse(format!("the contract {id} has ended")),
    }
    if let Some(Rate { uses, seconds }) = row.rate {
        let period = cx.now.0.saturating_sub(row.summary.from.0) / seconds;
        row.window = (period, if row.window.0 == period { row.window.1 + 1 } else { 1 });
        if row.window.1 > uses {
            use_.is_too_often = true;
            let next = row.summary.from.plus((period + 1).saturating_mul(seconds));
            return refuse(format!(
                "the contract {id} allows {uses} uses in {seconds} s; the next is possible at {next}"
            ));
        }
    }
    let day = date(cx.now);
    let name = format!("{id} {}", &day[..MONTH]);
    let mut days = cx.get::<MonthRow>(&name)?.map(|month| month.days).unwrap_or_default();
    *days.entry(day).or_default() += 1;
    cx.put(&MonthRow { name, days })?;
    row.summary.used += 1;
    match row.summary.uses.filter(|uses| row.summary.used >= *uses) {
        Some(uses) => row.close(cx, ContractStatus::Exhausted, format!("all {uses} uses are made")),
        None => cx.put(&row),
    }
}

/// The day of a time in UTC.
fn date(time: Time) -> String {
    let mut text = time.to_string();
    text.truncate(DAY);
    text
}
