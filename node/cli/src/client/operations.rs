//! Calls of the API's operations. They go by the routes, which brokers of earlier releases have too.

use std::{future::poll_fn, pin::pin};

use axum::{
    body::Body,
    extract::Request,
    http::{HeaderValue, header},
};
use futures::TryStreamExt as _;
use heronry_node_admin::{Call, Events, Page, Paging, answers};
use heronry_node_config::Config;
use heronry_proto::admin::OperateRequest;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tonic::{Status, codegen::Service as _};

use super::{ANSWER_TIMEOUT, Connection, ask};
use crate::Failure;

/// The answer of an operation: `operate(config, calls::show_device(&name))`.
pub(crate) fn operate<T: DeserializeOwned>(config: &Config, call: Call<T>) -> Result<T, Failure> {
    Connection::open(config, Some(ANSWER_TIMEOUT))?.operate(call)
}

/// As [`operate`], when the answer may take as long as it takes.
pub(crate) fn operate_for_long<T: DeserializeOwned>(config: &Config, call: Call<T>) -> Result<T, Failure> {
    Connection::open(config, None)?.operate(call)
}

/// The answer of an operation that has no function in `calls`, by its id in the API's description.
pub(crate) fn operate_by_id(
    config: &Config,
    id: &str,
    parameters: &Value,
    body: Option<&Value>,
) -> Result<Value, Failure> {
    let request = OperateRequest {
        operation: id.to_owned(),
        parameters: parameters.to_string(),
        body: body.map(Value::to_string).unwrap_or_default().into(),
        ..OperateRequest::default()
    };
    let reply = ask(config, async |admin| {
        admin.operate(request).await?.into_inner().message().await
    })?;
    let unusable = |error| Failure::new(1, format!("the broker's answer cannot be read: {error}"));
    serde_json::from_str(&reply.unwrap_or_default().json).map_err(unusable)
}

/// The items of all pages of a list.
pub(crate) fn list<T: DeserializeOwned>(
    config: &Config,
    call: impl Fn(&Paging) -> Call<Page<T>>,
) -> Result<Vec<T>, Failure> {
    let mut items = Vec::new();
    each(config, call, |item| items.push(item)).map(|()| items)
}

/// Hands over the items of a list as its pages arrive.
pub(crate) fn each<T: DeserializeOwned>(
    config: &Config,
    call: impl Fn(&Paging) -> Call<Page<T>>,
    mut take: impl FnMut(T),
) -> Result<(), Failure> {
    let (connection, mut cursor) = (Connection::open(config, None)?, None);
    loop {
        let page = connection.operate(call(&Paging::largest(cursor)))?;
        page.items.into_iter().for_each(&mut take);
        cursor = page.next;
        if cursor.is_none() {
            return Ok(());
        }
    }
}

impl Connection<'_> {
    /// The answer of an operation.
    pub(crate) fn operate<T: DeserializeOwned>(&self, call: Call<T>) -> Result<T, Failure> {
        let mut answer = None;
        self.exchange(call.request, &mut |json| {
            serde_json::from_str(json).map(|it| answer = Some(it))
        })?;
        answer.ok_or_else(|| Failure::new(1, "the broker's answer is empty"))
    }

    /// Hands over each event of an operation when it arrives, until the last.
    pub(crate) fn follow<T: DeserializeOwned>(
        &self,
        call: Call<Events<T>>,
        mut each: impl FnMut(T),
    ) -> Result<(), Failure> {
        self.exchange(call.request, &mut |json| serde_json::from_str(json).map(&mut each))
    }

    fn exchange(
        &self,
        request: Result<Request, Status>,
        read: &mut dyn FnMut(&str) -> serde_json::Result<()>,
    ) -> Result<(), Failure> {
        let broken = |error: tonic::transport::Error| Status::from_error(error.into());
        let unusable = |error| Status::unknown(format!("the broker's answer is of another version: {error}"));
        let token = HeaderValue::from_bytes(self.token.0.as_bytes()).expect("metadata is the value of a header");
        let work = async {
            let (mut request, mut channel) = (request?.map(tonic::body::Body::new), self.channel.clone());
            request.headers_mut().insert(header::AUTHORIZATION, token);
            poll_fn(|context| channel.poll_ready(context)).await.map_err(broken)?;
            let response = channel.call(request).await.map_err(broken)?;
            let mut texts = answers(response.map(Body::new)).await?;
            while let Some(json) = texts.try_next().await? {
                read(&json).map_err(unusable)?;
            }
            Ok(())
        };
        self.finish(pin!(work))
    }
}
