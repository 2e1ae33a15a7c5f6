//! Fuzz targets: an envelope is read before its sender has logged in, since it may hold the credentials.

use heronry_gateway::fuzzing::variants;

use super::{http::document, receive};
use crate::envelope::Envelope;

const VALID: [&str; 4] = [
    "<?xml version='1.0' encoding='ISO-8859-1'?><!-- a --><omiEnvelope version='1.0' ttl='10' authorization='Bearer t'>\
     <write msgformat='odf'><msg><Objects><Object><id>a</id><InfoItem name='b'><MetaData/>\
     <value type='xs:int' unixTime='1700000000.5'>1</value></InfoItem></Object></Objects></msg></write></omiEnvelope>",
    "<omiEnvelope version='2.0' ttl='-1'><read msgformat='odf' begin='2030-01-31T12:00:00+01:00' newest='2'>\
     <msg><Objects/></msg></read><cancel><requestID>7</requestID></cancel></omiEnvelope>",
    "<omiEnvelope version='1.0' ttl='0'><response><result><return returnCode='200'/><requestID>7</requestID></result>\
     </response></omiEnvelope>",
    "msg=%3ComiEnvelope+version='1.0'+ttl='1e3'><read+interval='5'+msgformat='odf'>\
     <msg><Objects/></msg></read></omiEnvelope>",
];

/// An envelope that was read can be written, as it is for a device's queue, and read again.
#[test]
fn fuzz_envelope() {
    let read = |body: &[u8]| receive(document(body)).1;
    for valid in VALID {
        assert_eq!(read(valid.as_bytes()).err(), None, "{valid}");
    }
    bolero::check!().with_iterations(2000).for_each(|input: &[u8]| {
        let bodies = VALID.iter().flat_map(|valid| variants(input, valid.as_bytes()));
        for (envelope, _) in bodies.filter_map(|body| read(&body).ok()) {
            let written = envelope.to_document();
            assert_eq!(Envelope::parse_document(written.as_bytes()).err(), None, "{written}");
        }
    });
}
