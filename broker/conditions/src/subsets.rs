//! Subsets and variants of conditions, which a rollout tests at the different stages of a job.

use std::cmp::Ordering;

use crate::operand::{Operand, version_in};
use crate::{Condition, Conditions, Field, Operator, Value};

const AT_LEAST: Operator = Operator::Not(Ordering::Less);
const ABOVE: Operator = Operator::Is(Ordering::Greater);

impl Conditions {
    /// The fields that are compared with `<`, `<=`, `>` or `>=`.
    pub fn ordered_fields(&self) -> impl Iterator<Item = &Field> {
        self.0.iter().filter(|it| it.operator.orders()).map(|it| &it.field)
    }

    /// Without those on whether and since when a device is connected.
    #[must_use]
    pub fn without_presence(mut self) -> Self {
        self.0.retain(|it| {
            !matches!(
                it.field,
                Field::State | Field::OfflineFor | Field::OnlineFor | Field::LastContact
            )
        });
        self
    }

    /// Without those on a field.
    #[must_use]
    pub fn without(mut self, field: &Field) -> Self {
        self.0.retain(|it| it.field != *field);
        self
    }

    /// With `state=online` also met by a device that was connected at any moment since this time.
    #[must_use]
    pub fn with_online_since(mut self, time: u64) -> Self {
        for condition in &mut self.0 {
            if condition.field == Field::State && condition.holds(time, &["online".into()]) {
                *condition = Condition {
                    field: Field::LastContact,
                    operator: AT_LEAST,
                    operand: Operand::Time(time),
                };
            }
        }
        self
    }

    /// Conditions that a device meets if it is newer than every version that these ask for with `>=` or `>`.
    #[must_use]
    pub fn newer_versions(&self) -> Self {
        self.of_versions(|operator| [AT_LEAST, ABOVE].contains(&operator).then_some(ABOVE))
    }

    /// Conditions that a device fails if it is older than a version that these ask for with `=`, `>=` or `>`.
    #[must_use]
    pub fn lowest_versions(&self) -> Self {
        self.of_versions(|operator| match operator {
            Operator::Is(Ordering::Equal) => Some(AT_LEAST),
            _ => [AT_LEAST, ABOVE].contains(&operator).then_some(operator),
        })
    }

    /// Conditions that a device fails if it is newer than a version that these name with `=`, `>=` or `>`.
    #[must_use]
    pub fn highest_versions(&self) -> Self {
        self.lowest_versions()
            .of_versions(|_| Some(Operator::Not(Ordering::Greater)))
    }

    /// The condition that a field is not older than a value; `None` if that is not a version.
    pub fn not_older_than(field: &Field, value: &Value) -> Option<Self> {
        Some(Self(vec![Condition {
            field: field.clone(),
            operator: AT_LEAST,
            operand: Operand::Version(version_in(value)?),
        }]))
    }

    /// Those on versions for which `change` has an operator. XEP-0347 §5.2 defines the tag `V` as a version.
    fn of_versions(&self, change: impl Fn(Operator) -> Option<Operator>) -> Self {
        let is_on_version = |it: &&Condition| {
            matches!(it.operand, Operand::Version(_)) || matches!(&it.field, Field::Tag(name) if name == "V")
        };
        let changed = |it: &Condition| {
            Some(Condition {
                operator: change(it.operator)?,
                ..it.clone()
            })
        };
        Self(self.0.iter().filter(is_on_version).filter_map(changed).collect())
    }
}
