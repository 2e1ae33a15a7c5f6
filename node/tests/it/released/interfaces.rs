//! The interfaces of releases since commit 3d166918: they may grow and be reworded, but lose nothing.

use super::{check, script};

#[test]
fn every_command_takes_its_arguments() {
    check(&mut script("compare.py"), "commands");
}

#[test]
fn every_key_is_there_with_its_default() {
    check(&mut script("compare.py"), "configuration");
}

#[test]
fn every_route_takes_and_gives_what_it_did() {
    check(&mut script("compare.py"), "openapi");
}

#[test]
fn every_grpc_method_and_field_is_there() {
    check(&mut script("compare.py"), "protobuf");
}
