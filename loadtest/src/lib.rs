//! Simulated devices that measure an XMPP server: Heronry, ejabberd, Prosody or any other.
//!
//! - [`measure`]: the server's process, latencies, and whether the generator itself was the limit;
//! - [`fleet`]: accounts and how they log in; [`traffic`]: the hot path of message scenarios;
//! - [`pubsub`]: one publisher and many subscribers, many publishers and few subscribers;
//! - [`contacts`]: accounts that see each other's presence;
//! - [`crowd`]: cheap resumable sessions, of which `make million` holds a million;
//! - [`open_loop`]: traffic at a given rate, whether or not the server keeps up;
//! - [`mqtt`]: MQTT clients; [`plan`]: the capacity model;
//! - [`attack`]: what a server is to withstand;
//! - [`bikes`]: a bike rental, built with the SDK's things; [`demo`]: a small fleet to look at in the console;
//! - [`history`]: what devices saw, and whether the server kept its promises;
//! - [`steady`]: devices that come back when their connection is lost, and write down what they saw;
//! - [`run`]: a load test from a scenario in TOML, for any broker;
//! - [`shipped`]: the scenarios that it knows by name; [`compare`], [`html`]: its results as tables and pages;
//! - [`scenario`]: one file for each thing that is measured;
//! - [`report`], [`progress`], [`options`]: what people and programs see of it.
//!
//! Everything runs on one event loop, on one processor; for more load, start more processes (`fanout` does that
//! itself). It says so when that was the limit.

pub mod attack;
pub mod bikes;
pub mod compare;
pub mod contacts;
pub mod crowd;
pub mod demo;
pub mod fleet;
pub mod history;
pub mod html;
pub mod measure;
pub mod mqtt;
pub mod open_loop;
pub mod options;
pub mod plan;
pub mod progress;
pub mod pubsub;
pub mod relay;
pub mod report;
pub mod run;
pub mod scenario;
pub mod shipped;
pub mod steady;
pub mod traffic;
