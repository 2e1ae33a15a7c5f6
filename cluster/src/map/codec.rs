//! The map as bytes: `proto/heronry/v1/map.proto`.

use bytes::Bytes;
use heronry_proto::map as proto;
use heronry_storage::{NodeId, ShardId};
use prost::Message;

use super::{
    ClusterMap, Command, MEMBERS_MAX, MapError, Member, MemberState, Newcomer, Placement, REPLICAS_MAX, Roles,
    SERVICES_MAX, SHARDS_MAX, Services, Split, SplitCommand, Stage, TEXT_BYTES_MAX, settings::SETTINGS_MAX,
};
use crate::identity::ClusterId;

impl ClusterMap {
    /// As it is sent.
    pub fn encode(&self) -> Bytes {
        let map = proto::Map {
            cluster: Some(cluster(self)),
            version: self.version,
            members: self.nodes.iter().map(|(node, of)| member(*node, of)).collect(),
            shards: self.shards.iter().map(|(number, of)| shard(*number, of)).collect(),
            settings: self.settings.iter().map(|(name, of)| setting(name, of)).collect(),
            bans: self.bans,
            split: self.last_split.as_ref().map(split),
        };
        map.encode_to_vec().into()
    }

    /// What [`encode`](Self::encode) made.
    ///
    /// # Errors
    /// [`MapError::Malformed`] for anything else.
    pub fn decode(bytes: &[u8]) -> Result<Self, MapError> {
        let map = proto::Map::decode(bytes).map_err(malformed)?;
        if map.members.len() > MEMBERS_MAX || map.settings.len() > SETTINGS_MAX {
            return Err(MapError::Malformed("it has too many rows".to_owned()));
        }
        let cluster = map
            .cluster
            .ok_or_else(|| MapError::Malformed("it has no cluster".to_owned()))?;
        let (cluster, name, feature_level) = read_cluster(cluster)?;
        Ok(Self {
            cluster,
            name,
            version: map.version,
            feature_level,
            nodes: map.members.into_iter().map(read_member).collect::<Result<_, _>>()?,
            shards: map.shards.into_iter().map(read_shard).collect::<Result<_, _>>()?,
            settings: map.settings.into_iter().map(read_setting).collect::<Result<_, _>>()?,
            bans: map.bans,
            last_split: map.split.map(read_split).transpose()?,
        })
    }
}

impl Command {
    /// As it is sent.
    pub fn encode(&self) -> Bytes {
        use proto::command::What;
        let what = match self.clone() {
            Self::Admit(newcomer) => What::Admit(member(newcomer.node, &newcomer.member(MemberState::Active))),
            Self::SetState { node, state } => What::SetState(proto::SetState {
                node: node.0,
                state: state_number(state),
            }),
            Self::SetAddress { node, address } => What::SetAddress(proto::SetAddress { node: node.0, address }),
            Self::SetShard { shard, target } => What::SetTarget(proto::Shard {
                shard: shard.0.into(),
                target: numbers(target),
                ..proto::Shard::default()
            }),
            Self::SetReplicas {
                shard,
                voters,
                learners,
            } => What::SetReplicas(proto::Shard {
                shard: shard.0.into(),
                voters: numbers(voters),
                learners: numbers(learners),
                target: Vec::new(),
            }),
            Self::SetSetting { name, value } => What::SetSetting(proto::SetSetting { name, value }),
            Self::RaiseFeatureLevel(level) => What::RaiseFeatureLevel(level),
            Self::Split(SplitCommand::Begin(shards)) => What::BeginSplit(shards),
            Self::Split(SplitCommand::Cancel) => What::CancelSplit(true),
            Self::Split(SplitCommand::Hold(attempt)) => What::HoldPlacement(attempt),
            Self::Split(SplitCommand::GiveUp(attempt)) => What::GiveUpAttempt(attempt),
            Self::Split(SplitCommand::Decide(attempt)) => What::DecideSplit(attempt),
            Self::Split(SplitCommand::Finish(attempt)) => What::FinishSplit(attempt),
            Self::Split(SplitCommand::Note(attempt, waits_for)) => What::NoteSplit(proto::Split {
                attempt,
                waits_for,
                ..proto::Split::default()
            }),
        };
        proto::Command { what: Some(what) }.encode_to_vec().into()
    }

    /// What [`encode`](Self::encode) made.
    ///
    /// # Errors
    /// [`MapError::Malformed`] for anything else.
    pub fn decode(bytes: &[u8]) -> Result<Self, MapError> {
        use proto::command::What;
        let what = proto::Command::decode(bytes).map_err(malformed)?.what;
        Ok(
            match what.ok_or_else(|| MapError::Malformed("a command of a newer program".to_owned()))? {
                What::Admit(member) => {
                    let state = state_number(MemberState::Active);
                    let (node, member) = read_member(proto::Member { state, ..member })?;
                    Self::Admit(Newcomer::of(node, member))
                }
                What::SetState(set) => Self::SetState {
                    node: NodeId(set.node),
                    state: read_state(set.state)?,
                },
                What::SetAddress(set) => Self::SetAddress {
                    node: NodeId(set.node),
                    address: text(set.address)?,
                },
                What::SetTarget(shard) => {
                    let (shard, placement) = read_shard(shard)?;
                    Self::SetShard {
                        shard,
                        target: placement.target,
                    }
                }
                What::SetReplicas(shard) => {
                    let (shard, placement) = read_shard(shard)?;
                    Self::SetReplicas {
                        shard,
                        voters: placement.voters(),
                        learners: placement.learners(),
                    }
                }
                What::SetSetting(set) => Self::SetSetting {
                    name: text(set.name)?,
                    value: set.value.map(text).transpose()?,
                },
                What::RaiseFeatureLevel(level) => Self::RaiseFeatureLevel(level),
                What::BeginSplit(shards) => Self::Split(SplitCommand::Begin(shards)),
                What::CancelSplit(_) => Self::Split(SplitCommand::Cancel),
                What::HoldPlacement(attempt) => Self::Split(SplitCommand::Hold(attempt)),
                What::GiveUpAttempt(attempt) => Self::Split(SplitCommand::GiveUp(attempt)),
                What::DecideSplit(attempt) => Self::Split(SplitCommand::Decide(attempt)),
                What::FinishSplit(attempt) => Self::Split(SplitCommand::Finish(attempt)),
                What::NoteSplit(note) => Self::Split(SplitCommand::Note(note.attempt, text(note.waits_for)?)),
            },
        )
    }
}

pub(super) fn cluster(map: &ClusterMap) -> proto::Cluster {
    proto::Cluster {
        id: map.cluster.to_bytes().to_vec().into(),
        name: map.name.clone(),
        feature_level: map.feature_level,
    }
}

pub(super) fn read_cluster(cluster: proto::Cluster) -> Result<(ClusterId, String, u32), MapError> {
    let id = ClusterId::from_bytes(&cluster.id)
        .ok_or_else(|| MapError::Malformed("a cluster's id has 16 bytes".to_owned()))?;
    Ok((id, text(cluster.name)?, cluster.feature_level))
}

pub(super) fn member(node: NodeId, member: &Member) -> proto::Member {
    proto::Member {
        node: node.0,
        edge: member.roles.edge,
        core: member.roles.core,
        address: member.address.clone(),
        zone: member.zone.clone(),
        machine: member.machine.clone(),
        state: state_number(member.state),
        feature_level: member.feature_level,
        version: member.version.clone(),
        services: member.services.clone(),
    }
}

pub(super) fn read_member(member: proto::Member) -> Result<(NodeId, Member), MapError> {
    let read = Member {
        roles: Roles {
            edge: member.edge,
            core: member.core,
        },
        address: text(member.address)?,
        zone: text(member.zone)?,
        machine: text(member.machine)?,
        state: read_state(member.state)?,
        feature_level: member.feature_level,
        version: text(member.version)?,
        services: read_services(member.services)?,
    };
    Ok((NodeId(member.node), read))
}

pub(crate) fn read_services(services: Services) -> Result<Services, MapError> {
    if services.len() > SERVICES_MAX {
        return Err(MapError::Malformed(format!("{} services", services.len())));
    }
    let read = |(name, place)| Ok((text(name)?, text(place)?));
    services.into_iter().map(read).collect()
}

pub(super) fn shard(shard: ShardId, placement: &Placement) -> proto::Shard {
    proto::Shard {
        shard: shard.0.into(),
        voters: numbers(placement.voters()),
        learners: numbers(placement.learners()),
        target: numbers(placement.target.iter().copied()),
    }
}

pub(super) fn read_shard(shard: proto::Shard) -> Result<(ShardId, Placement), MapError> {
    let number = u16::try_from(shard.shard).map_err(malformed)?;
    if shard.voters.len() + shard.learners.len() > REPLICAS_MAX || shard.target.len() > REPLICAS_MAX {
        return Err(MapError::Malformed(format!("shard {number} has too many replicas")));
    }
    let nodes = |nodes: Vec<u64>| nodes.into_iter().map(NodeId);
    let placement = Placement {
        replicas: Placement::replicas_of(nodes(shard.voters), nodes(shard.learners)),
        target: nodes(shard.target).collect(),
    };
    Ok((ShardId(number), placement))
}

pub(super) fn setting(name: &str, value: &str) -> proto::Setting {
    proto::Setting {
        name: name.to_owned(),
        value: value.to_owned(),
    }
}

pub(super) fn read_setting(setting: proto::Setting) -> Result<(String, String), MapError> {
    Ok((text(setting.name)?, text(setting.value)?))
}

pub(super) fn split(split: &Split) -> proto::Split {
    let stage = match split.stage {
        Stage::Copying => proto::SplitStage::Copying,
        Stage::Trying => proto::SplitStage::Trying,
        Stage::Decided => proto::SplitStage::Decided,
        Stage::Cancelling => proto::SplitStage::Cancelling,
        Stage::Ended => proto::SplitStage::Ended,
    };
    proto::Split {
        founded: split.founded.into(),
        from: split.from.into(),
        to: split.to.into(),
        stage: stage.into(),
        attempt: split.attempt,
        given_up: split.given_up,
        waits_for: split.waits_for.clone(),
    }
}

pub(super) fn read_split(split: proto::Split) -> Result<Split, MapError> {
    let shards = |number: u32| {
        let shards = u16::try_from(number).ok();
        let shards = shards.filter(|shards| (1..=SHARDS_MAX).contains(shards));
        shards.ok_or_else(|| MapError::Malformed(format!("a split with {number} shards")))
    };
    let stage = match split.stage() {
        proto::SplitStage::Copying => Stage::Copying,
        proto::SplitStage::Trying => Stage::Trying,
        proto::SplitStage::Decided => Stage::Decided,
        proto::SplitStage::Cancelling => Stage::Cancelling,
        proto::SplitStage::Ended => Stage::Ended,
        proto::SplitStage::Unspecified => return Err(malformed("a split has no stage")),
    };
    Ok(Split {
        founded: shards(split.founded)?,
        from: shards(split.from)?,
        to: shards(split.to)?,
        stage,
        attempt: split.attempt,
        given_up: split.given_up,
        waits_for: text(split.waits_for)?,
    })
}

fn numbers(nodes: impl IntoIterator<Item = NodeId>) -> Vec<u64> {
    nodes.into_iter().map(|node| node.0).collect()
}

fn state_number(state: MemberState) -> i32 {
    match state {
        MemberState::Active => proto::MemberState::Active,
        MemberState::Draining => proto::MemberState::Draining,
        MemberState::Left => proto::MemberState::Left,
        MemberState::Evicted => proto::MemberState::Evicted,
    }
    .into()
}

fn read_state(state: i32) -> Result<MemberState, MapError> {
    match proto::MemberState::try_from(state) {
        Ok(proto::MemberState::Active) => Ok(MemberState::Active),
        Ok(proto::MemberState::Draining) => Ok(MemberState::Draining),
        Ok(proto::MemberState::Left) => Ok(MemberState::Left),
        Ok(proto::MemberState::Evicted) => Ok(MemberState::Evicted),
        Ok(proto::MemberState::Unspecified) | Err(_) => {
            Err(MapError::Malformed(format!("{state} is no state of a member")))
        }
    }
}

fn text(text: String) -> Result<String, MapError> {
    match text.len() <= TEXT_BYTES_MAX {
        true => Ok(text),
        false => Err(MapError::Malformed(format!("a text of {} bytes", text.len()))),
    }
}

pub(super) fn malformed(error: impl std::fmt::Display) -> MapError {
    MapError::Malformed(error.to_string())
}
