//! Operations on devices: the search, one device, "why not?", the live trace, and revoked certificates.

use super::{Download, Events, Json, Operation, Page, Paging, Parameters, Problem, declare};
use crate::{Role, devices::*, service::AdminService};

declare! {
    "GET /devices" search_devices(search: Parameters<DeviceSearch>) -> Json<FoundDevices>,
        Reader in domain, "Search for devices"
        .grpc(&["DeviceSearch"])
        .details("A page takes about 0.2 s at most, so among many devices it may be empty and have a next one. \
            With `sort`, each page is full, and reads all devices.");
    "GET /devices/count" count_devices(how: Parameters<DeviceCounting>) -> Json<DeviceCount>,
        Reader in domain, "Count devices";
    "GET /devices/stream" stream_devices(wanted: Parameters<DeviceExport>) -> Events<FoundDevice>,
        Reader in domain, "List all devices of a search"
        .details("For a long sorted list this is much faster than pages.");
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
    "POST /certificates/revoked" revoke_certificate(which: Json<CertificateRevocation>) -> Json<DeviceCertificate>,
        Operator in cluster, "Revoke the certificate of a client"
        .details("Its connections end, and no handshake takes it any more.");
    "GET /certificates/revoked" list_revoked_certificates(paging: Paging) -> Page<DeviceCertificate>,
        Reader in cluster, "List the revoked certificates";
    "DELETE /certificates/revoked/{id}" restore_certificate(which: Parameters<CertificateName>),
        Operator in cluster, "Take the revocation of a certificate back";
}

/// The declared operations, and the file that no command asks for.
pub(super) fn all_operations() -> Vec<Operation> {
    let file = Operation::new(
        "GET /devices/export",
        "export_devices",
        Role::Reader,
        export,
        "Export devices as CSV",
    )
    .details("A text that a spreadsheet would take for a formula has a `'` before it.")
    .checks_domain();
    operations().into_iter().chain([file]).collect()
}

async fn export(admin: AdminService, Parameters(wanted): Parameters<DeviceExport>) -> Result<Download, Problem> {
    Ok(admin.export_devices(wanted).await?)
}
