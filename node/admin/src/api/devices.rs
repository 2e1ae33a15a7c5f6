//! Operations on devices: the search, one device, "why not?" and the live trace.

use super::{Events, Json, Parameters, declare};
use crate::devices::*;

declare! {
    "GET /devices" search_devices(search: Parameters<DeviceSearch>) -> Json<FoundDevices>,
        Reader in domain, "Search for devices"
        .grpc(&["DeviceSearch"])
        .details("A page takes about 0.2 s at most, so among many devices it may be empty and have a next one.");
    "GET /devices/details" show_device(name: Parameters<DeviceName>) -> Json<Device>,
        Reader in domain, "Show a device"
        .grpc(&["DeviceShow"]);
    "GET /devices/why-not" why_not(question: Parameters<WhyNotQuestion>) -> Json<WhyNot>,
        Reader in domain, "Tell what keeps messages from a device"
        .grpc(&["WhyNot"])
        .details("The device need not exist. Nothing has to be traced beforehand.");
    "GET /devices/trace" trace_device(name: Parameters<DeviceName>) -> Events<DeviceTrace>,
        Operator in domain, "Follow the messages of a device"
        .grpc(&["Trace"])
        .details("With the first event the trace has begun. The cluster runs eight traces at most.");
}
