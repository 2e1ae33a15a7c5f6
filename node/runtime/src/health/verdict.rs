//! Verdict on health: problems, each with a sentence, and what they mean for clients.

/// What can be wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[expect(missing_docs, reason = "`judge` has the sentence for each kind")]
pub enum Kind {
    Stopping,
    Starting,
    NoCluster,
    Drained,
    Restoring,
    NoListener,
    NoMajority,
    NoLeader,
    CatchingUp,
    ReplicaFailed,
    CoreDead,
    LinkCut,
    NextLoss,
    NoEdge,
    FewReplicas,
    ForeignSeed,
    StoreDamaged,
    DiskStalled,
    DiskFull,
    DiskAlmostFull,
    Certificate,
    Connections,
    Overload,
    Clock,
    Backup,
}

/// Something that is wrong.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// Its label in metrics.
    pub kind: Kind,
    /// What it is about, when there can be several of a kind.
    pub subject: String,
    /// For an operator.
    pub sentence: String,
    /// No client can log in here because of it.
    pub keeps_clients_out: bool,
}

/// What the death of one machine would cost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Risk {
    /// The majority of a shard or of the metadata group.
    Majority,
    /// Both copies of a session's unconfirmed messages.
    SecondCopy,
}

/// A weakness of the installation, although nothing has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Warning {
    /// Its label in metrics.
    pub risk: Risk,
    /// For an operator.
    pub sentence: String,
}

/// The judgement.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verdict {
    /// What keeps clients out comes first. None: all is well.
    pub problems: Vec<Problem>,
    /// These do not make the node degraded.
    pub warnings: Vec<Warning>,
    /// Members of the cluster, this node included.
    pub members: Members,
    /// Shards of the cluster, the metadata group included.
    pub shards: Shards,
}

/// How many members there are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Members {
    pub(crate) cores_alive: usize,
    pub(crate) cores_dead: usize,
    pub(crate) edges_alive: usize,
    pub(crate) edges_dead: usize,
}

/// How safe shards are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Shards {
    /// They have all replicas that they should have.
    pub safe: usize,
    /// They work with fewer.
    pub reduced: usize,
    /// They accept nothing.
    pub stopped: usize,
}

impl Verdict {
    /// Something does not work, or is not as safe as it should be.
    pub fn is_degraded(&self) -> bool {
        !self.problems.is_empty()
    }

    /// Clients can log in here, at least those of some shards.
    pub fn is_ready(&self) -> bool {
        !self.problems.iter().any(|problem| problem.keeps_clients_out)
    }

    /// A replica has stopped in a process that goes on: another process would do better.
    pub fn is_lost(&self) -> bool {
        let has = |kind| self.problems.iter().any(|problem| problem.kind == kind);
        has(Kind::ReplicaFailed) && !has(Kind::Stopping)
    }

    /// All problems in words.
    pub fn sentences(&self) -> Vec<String> {
        self.problems.iter().map(|problem| problem.sentence.clone()).collect()
    }

    /// All warnings in words.
    pub fn warning_sentences(&self) -> Vec<String> {
        self.warnings.iter().map(|warning| warning.sentence.clone()).collect()
    }

    pub(super) fn add(&mut self, kind: Kind, keeps_clients_out: bool, sentence: impl Into<String>) {
        self.add_about(kind, "", keeps_clients_out, sentence);
    }

    pub(super) fn add_about(
        &mut self,
        kind: Kind,
        subject: &str,
        keeps_clients_out: bool,
        sentence: impl Into<String>,
    ) {
        self.problems.push(Problem {
            kind,
            subject: subject.to_owned(),
            sentence: sentence.into(),
            keeps_clients_out,
        });
    }
}
