//! The HTTP gateway and webhooks.
