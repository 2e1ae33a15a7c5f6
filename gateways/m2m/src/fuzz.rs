//! Fuzz targets: addresses and credentials, and the notifications that a remote posts without a login.

use axum::http::Uri;
use heronry_gateway::{Credentials, fuzzing::variants};

use crate::{etsi, http::Request, onem2m};

const JSON: &str = r#"{"m2m:sgn":{"nev":{"net":3,"rep":{"m2m:cin":{"cnf":"a/b:1","con":"AA==","lbl":["x"]}}}}}"#;
const XML: &str = "<m:sgn xmlns:m='http://www.onem2m.org/xml/protocols'><nev><net>3</net>\
    <rep><m:cin rn='a'><lbl>x y</lbl><con>1</con></m:cin></rep></nev></m:sgn>";
const ETSI: &str = "<m:notify xmlns:m='http://uri.etsi.org/m2m'><m:statusCode>STATUS_CREATED</m:statusCode>\
    <m:representation>MjE=</m:representation></m:notify>";

#[test]
fn fuzz_notifications() {
    let post = |content_type, body| Request::post(&Uri::from_static("/"), content_type, body);
    let contents = |content_type, body| onem2m::notified(&post(content_type, body)).map_or(0, |all| all.len());
    assert_eq!([contents("json", JSON.into()), contents("xml", XML.into())], [1, 1]);
    assert!(etsi::notified(&post("xml", ETSI.into())).unwrap().is_some());
    bolero::check!().with_iterations(2000).for_each(|input: &[u8]| {
        for (content_type, valid) in [("json", JSON), ("xml", XML), ("xml", ETSI)] {
            for request in variants(input, valid.as_bytes()).map(|body| post(content_type, body)) {
                let _ = (onem2m::notified(&request), etsi::notified(&request));
            }
        }
    });
}

#[test]
fn fuzz_address_and_credentials() {
    bolero::check!().with_iterations(3000).for_each(|input: &[u8]| {
        for uri in variants(input, b"/~/id/heronry/a%2Fb/%C3%A4?fu=1&lim=10&lbl=a+b").map(Uri::try_from) {
            let Ok(uri) = uri else { continue };
            let request = Request::post(&uri, "json", Vec::new());
            assert!(request.segments.iter().all(|segment| !segment.is_empty()));
            let _ = request.number::<usize>("lim");
        }
        for header in variants(input, b"Basic YTpoZXJvbnJ5LllVQmkuMDEyMzQ1Njc4OWFiLng=") {
            Credentials::from_authorization(&String::from_utf8_lossy(&header));
        }
    });
}
