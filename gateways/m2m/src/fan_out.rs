//! Fan-out: one request for all members of a group.

use axum::http::Method;
use heronry_gateway::{Error, ErrorKind};

use crate::{
    Result,
    http::Request,
    not_found,
    tree::{CONTENT_BYTES_MAX, Kind, Resource, Right, Tree},
};

/// The members that have not been served yet.
pub(crate) struct FanOut {
    members: std::vec::IntoIter<String>,
    collected_bytes: usize,
}

impl FanOut {
    /// Needs the right to retrieve the group. Each member checks the right to the operation itself.
    pub(crate) async fn new(tree: &Tree, request: &Request, group: Resource) -> Result<Self> {
        if group.kind != Kind::Group {
            return Err(not_found());
        }
        tree.authorize(&group, Right::Retrieve).await?;
        let members = group.attributes.members.into_iter();
        // Responses repeat the body, at worst in base64 twice. Refusing now avoids a write to only some members.
        if request.method != Method::GET && 2 * request.body.len() * members.len() > CONTENT_BYTES_MAX {
            return Err(too_large());
        }
        Ok(Self {
            members,
            collected_bytes: 0,
        })
    }

    /// The path of the next member.
    pub(crate) fn next(&mut self) -> Result<Option<String>> {
        if self.collected_bytes > 2 * CONTENT_BYTES_MAX {
            Err(too_large())
        } else {
            Ok(self.members.next())
        }
    }

    /// Notes the size of a member's response.
    pub(crate) fn collected(&mut self, bytes: usize) {
        self.collected_bytes += bytes;
    }
}

fn too_large() -> Error {
    Error::new(
        ErrorKind::TooLarge,
        "the responses of all members together are too large",
    )
}
