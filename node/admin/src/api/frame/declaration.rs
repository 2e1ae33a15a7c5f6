//! Declarations: a line of [`declare`] gives an operation's route and description, and the [`Call`] that commands make.

use std::marker::PhantomData;

use axum::extract::Request;
use bytes::Bytes;
use serde::Serialize;
use serde_json::Value;
use tonic::Status;

use super::{Accepted, Created, Csv, Events, Json, Page, Paging, Parameters, outgoing::Outgoing};
use crate::service::Replies;

/// Declares the operations of a subject, and makes its function `operations`.
///
/// ```text
/// "POST /things" add_thing(thing: Json<NewThing>) -> Created<AddedThing>,
///     Operator in domain, "Register a thing".details("…");
/// ```
///
/// This line has the route call `AdminService::add_thing(&self, NewThing) -> Result<AddedThing, Status>`, and makes
/// `add_thing(&NewThing) -> Call<AddedThing>` for commands. The inputs are [`Argument`]s, and the output is an [`Answer`].
/// The role is `in cluster` or, if the function keeps a caller of one domain within it, `in domain`. Methods of
/// [`Operation`](super::Operation) may follow.
macro_rules! declare {
    (@input Csv) => { bytes::Bytes };
    (@input $Input:ident) => { $Input };
    (@input $Input:ident $In:ty) => { $In };
    (@output) => { () };
    (@output $Output:ident $Out:ty) => { $Output<$Out> };
    (@answer) => { () };
    (@answer Page $Out:ty) => { $crate::api::Page<$Out> };
    (@answer Events $Out:ty) => { $crate::api::Events<$Out> };
    (@answer $Output:ident $Out:ty) => { $Out };
    (@cluster $operation:ident) => { $operation };
    (@domain $operation:ident) => { $operation.checks_domain() };
    ($(
        $route:literal $id:ident($($name:ident: $Input:ident $(<$In:ty>)?),*) $(-> $Output:ident<$Out:ty>)?,
        $role:ident in $scope:ident, $summary:literal $(.$option:ident($value:expr))*;
    )*) => {
        pub(super) fn operations() -> Vec<$crate::api::Operation> {
            vec![$({
                async fn handler(
                    admin: $crate::service::AdminService,
                    $($name: $Input $(<$In>)?),*
                ) -> Result<declare!(@output $($Output $Out)?), $crate::api::Problem> {
                    let answer = admin.$id($($crate::api::Argument::into_value($name)),*).await;
                    answer.map($crate::api::Answer::of).map_err(Into::into)
                }
                let operation = $crate::api::Operation::new($route, stringify!($id), $crate::Role::$role, handler, $summary);
                declare!(@$scope operation)$(.$option($value))*
            }),*]
        }
        $(
            #[doc = concat!($summary, ": `", $route, "`.")]
            pub fn $id($($name: &declare!(@input $Input $($In)?)),*) -> $crate::Call<declare!(@answer $($Output $Out)?)> {
                $crate::Call::new($route, &[$(&|request| <$Input $(<$In>)? as $crate::api::Argument>::write($name, request)),*])
            }
        )*
    };
}

pub(crate) use declare;

/// A request to an operation whose answer is a `T`. The functions of [`calls`](crate::calls) make them.
#[must_use]
pub struct Call<T> {
    /// It lacks only the port's address and the credentials. An error tells of a parameter that no route takes.
    pub request: Result<Request, Status>,
    answer: PhantomData<T>,
}

/// An input that a caller can write.
pub(crate) trait Argument {
    /// What the caller gives, and the service's function takes.
    type Value;

    fn into_value(self) -> Self::Value;

    fn write(value: &Self::Value, request: &mut Outgoing);
}

/// An output that is made of what the service's function returns.
pub(crate) trait Answer<T> {
    fn of(value: T) -> Self;
}

impl<T> Call<T> {
    pub(crate) fn new(route: &str, arguments: &[&dyn Fn(&mut Outgoing)]) -> Self {
        let mut outgoing = Outgoing::default();
        for write in arguments {
            write(&mut outgoing);
        }
        Self {
            request: outgoing.into_request(route),
            answer: PhantomData,
        }
    }
}

impl<T: Serialize> Argument for Parameters<T> {
    type Value = T;

    fn into_value(self) -> T {
        self.0
    }

    fn write(value: &T, request: &mut Outgoing) {
        if let Ok(Value::Object(mut fields)) = serde_json::to_value(value) {
            request.parameters.append(&mut fields);
        }
    }
}

impl Argument for Paging {
    type Value = Self;

    fn into_value(self) -> Self {
        self
    }

    fn write(value: &Self, request: &mut Outgoing) {
        Parameters::<Self>::write(value, request);
    }
}

impl<T: Serialize> Argument for Json<T> {
    type Value = T;

    fn into_value(self) -> T {
        self.0
    }

    fn write(value: &T, request: &mut Outgoing) {
        request.body = serde_json::to_vec(value)
            .expect("the type of a body is one of JSON")
            .into();
    }
}

impl Argument for Csv {
    type Value = Bytes;

    fn into_value(self) -> Bytes {
        self.0
    }

    fn write(value: &Bytes, request: &mut Outgoing) {
        (request.body, request.media_type) = (value.clone(), Some("text/csv".to_owned()));
    }
}

macro_rules! answer_of {
    ($($Value:ty => $Output:ty: $make:expr;)*) => {$(
        impl<T: 'static> Answer<$Value> for $Output {
            fn of(value: $Value) -> Self {
                $make(value)
            }
        }
    )*};
}

answer_of! {
    T => Json<T>: Self;
    T => Created<T>: Self;
    T => Accepted<T>: Self;
    T => (): drop;
    Self => Page<T>: Self::from;
    Replies<T> => Events<T>: Self::new;
}
