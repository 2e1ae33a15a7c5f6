//! Topics of Sparkplug B (§4.1).

/// What a message is, for an edge node or a device alike.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// NBIRTH or DBIRTH.
    Birth,
    /// NDATA or DDATA.
    Data,
    /// NDEATH or DDEATH.
    Death,
    /// NCMD or DCMD.
    Command,
}

/// `spBv1.0/GROUP/KIND/EDGE[/DEVICE]`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Topic<'a> {
    /// The id of the group.
    pub group: &'a str,
    /// What the message is.
    pub kind: Kind,
    /// The id of the edge node.
    pub edge: &'a str,
    /// The id of the device; empty for the edge node itself.
    pub device: &'a str,
}

impl<'a> Topic<'a> {
    /// `None` for any other topic, also for the STATE of a host application, whose payload is JSON.
    pub fn parse(topic: &'a str) -> Option<Self> {
        let mut levels = topic.strip_prefix("spBv1.0/")?.split('/');
        let (group, kind, edge, device) = (levels.next()?, levels.next()?, levels.next()?, levels.next());
        let kind = match kind.strip_prefix(if device.is_some() { 'D' } else { 'N' })? {
            "BIRTH" => Kind::Birth,
            "DATA" => Kind::Data,
            "DEATH" => Kind::Death,
            "CMD" => Kind::Command,
            _ => return None,
        };
        (device != Some("") && levels.next().is_none()).then(|| Self {
            group,
            kind,
            edge,
            device: device.unwrap_or_default(),
        })
    }

    /// The topic of commands for the same edge node or device. All its messages share it, so it can be the key of a birth.
    pub fn of_commands(&self) -> String {
        let Self { group, edge, .. } = self;
        match self.device {
            "" => format!("spBv1.0/{group}/NCMD/{edge}"),
            device => format!("spBv1.0/{group}/DCMD/{edge}/{device}"),
        }
    }
}
