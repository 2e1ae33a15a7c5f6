//! Adapters of the released gRPC methods about devices.

use heronry_proto::admin::{DeviceSearchReply, DeviceSearchRequest, FoundDevice, WhyNotRequest};

use crate::devices::{DeviceSearch, FoundDevices, WhyNotQuestion};

impl From<DeviceSearchRequest> for DeviceSearch {
    fn from(request: DeviceSearchRequest) -> Self {
        Self {
            search: Some(request.text),
            domain: Some(request.domain),
            online: request.online,
            cursor: Some(request.cursor),
            limit: Some(request.limit).filter(|limit| *limit > 0),
            ..Self::default()
        }
    }
}

impl From<FoundDevices> for DeviceSearchReply {
    fn from(page: FoundDevices) -> Self {
        let devices = page.items.into_iter().map(|found| FoundDevice {
            address: found.device,
            client: found.client.unwrap_or_default(),
            protocol: found.protocol.unwrap_or_default(),
            online: found.online,
            since: found.since.map_or(0, |time| time.0),
            disabled: found.disabled,
        });
        Self {
            devices: devices.collect(),
            next: page.next.unwrap_or_default(),
            progress: page.progress,
        }
    }
}

impl From<WhyNotRequest> for WhyNotQuestion {
    fn from(request: WhyNotRequest) -> Self {
        Self {
            device: request.device,
            topic: Some(request.topic),
            remote_address: Some(request.remote_address),
        }
    }
}
