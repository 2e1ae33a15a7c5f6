//! Audit events: the actor, action and subject of operations that an operator may review later. They never contain the
//! content of messages.

use heronry_xmpp::jid::Jid;

/// A line of the audit log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Audit {
    /// The address that acted.
    pub actor: Jid,
    /// The action.
    pub act: Act,
    /// The target of the action, in most cases an address.
    pub subject: Box<str>,
}

/// An audited action.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Act {
    /// An address was reported for spam (XEP-0377).
    ReportSpam,
    /// An address was reported for abuse (XEP-0377).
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
    /// Logins to an account were disabled.
    DisableAccount,
    /// Logins to an account were enabled again.
    EnableAccount,
    /// An account's password was changed.
    SetPassword,
    /// Sessions of an account were ended.
    EndSessions,
    /// An account's roster was read.
    ReadRoster,
    /// An account's last login or other details were read.
    ReadAccount,
    /// Accounts were counted or listed.
    ListAccounts,
    /// An announcement was sent to all available users.
    Announce,
    /// A message was refused for its security label.
    RefuseLabel,
}

impl Act {
    /// The name in logs and metrics.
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
            Self::RefuseLabel => "refuse-label",
        }
    }
}
