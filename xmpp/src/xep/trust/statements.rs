//! Statements: the uses of a contract in a period, as the provider has counted them.

use serde::{Deserialize, Serialize};

use super::{Decimal, Document};

/// What the provider signs about a period. It names neither who has asked nor when, so all parties get the same text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct Statement {
    /// The contract's id.
    pub contract: String,
    /// The digest of its terms.
    pub terms: String,
    /// A year, a month or a day in UTC, such as `2027-01`; `all` for the whole contract.
    pub period: String,
    /// Whether the period or the contract is over, so that no use can be added.
    #[serde(rename = "final")]
    pub is_final: bool,
    /// The months, or for a month or a day the days, that have uses or an amount.
    pub lines: Vec<StatementLine>,
    /// The sum of their uses.
    pub uses: u64,
    /// The sum of their amounts, if the contract has a price.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub amount: Option<Decimal>,
    /// The currency of the amounts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub currency: Option<String>,
    /// SHA-256 of the [CSV](Self::to_csv), in base64url.
    pub csv: String,
}

/// A month or a day of a statement.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct StatementLine {
    /// Such as `2027-01` or `2027-01-31`.
    pub period: String,
    /// The uses in it.
    pub uses: u64,
    /// What they cost, if the contract has a price.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub amount: Option<Decimal>,
}

impl Document for Statement {
    const TYPE: &'static str = "statement";
}

impl Statement {
    /// The lines as CSV (RFC 4180). No cell has text of a user, so none needs quotes.
    pub fn to_csv(&self) -> String {
        let (contract, currency) = (&self.contract, self.currency.as_deref().unwrap_or_default());
        let lines = self.lines.iter().map(|line| {
            let amount = line.amount.map(String::from).unwrap_or_default();
            format!("{contract},{},{},{amount},{currency}\r\n", line.period, line.uses)
        });
        lines.fold("contract,period,uses,amount,currency\r\n".to_owned(), |csv, line| {
            csv + &line
        })
    }
}
