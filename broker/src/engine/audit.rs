//! Audit events. What an operator may want to read later: who did what to whom. Never what somebody said.

use heronry_xmpp::jid::Jid;

/// A line of the audit log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Audit {
    /// Who did it.
    pub actor: Jid,
    /// What.
    pub act: Act,
    /// To whom or what: an address in most cases.
    pub subject: Box<str>,
}

/// What was done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Act {
    /// Somebody was reported for unwanted messages (XEP-0377).
    ReportSpam,
    /// Somebody was reported for abuse (XEP-0377).
    ReportAbuse,
    /// An account was made.
    AddAccount,
    /// An invitation was made.
    Invite,
    /// An account was made with a registration key or an invitation.
    RedeemKey,
    /// The blacklist, the whitelist or the list of administrators was replaced.
    EditList,
    /// A restart or shutdown was ordered.
    Stop,
    /// An account was removed, with everything it had.
    DeleteAccount,
    /// Nobody can log in to an account any more.
    DisableAccount,
    /// Its owner can again.
    EnableAccount,
    /// An account's password was changed.
    SetPassword,
    /// Sessions of an account were ended.
    EndSessions,
    /// An account's roster was read.
    ReadRoster,
    /// It was read when an account has logged in, or what else is known of it.
    ReadAccount,
    /// Accounts were counted or listed.
    ListAccounts,
    /// Something was said to everybody who is available.
    Announce,
}

impl Act {
    /// How logs and metrics name it.
    pub const fn name(self) -> &'static str {
        match self {
            Self::ReportSpam => "report-spam",
            Self::ReportAbuse => "report-abuse",
            Self::AddAccount => "add-account",
            Self::Invite => "invite",
            Self::RedeemKey => "redeem-key",
            Self::EditList => "edit-list",
            Self::Stop => "stop",
            Self::DeleteAccount => "delete-account",
            Self::DisableAccount => "disable-account",
            Self::EnableAccount => "enable-account",
            Self::SetPassword => "set-password",
            Self::EndSessions => "end-sessions",
            Self::ReadRoster => "read-roster",
            Self::ReadAccount => "read-account",
            Self::ListAccounts => "list-accounts",
            Self::Announce => "announce",
        }
    }
}
