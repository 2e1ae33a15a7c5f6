use super::*;

const MSG: &str = "<msg><Objects/></msg>";

fn parse(attributes: &str, content: &str) -> Result<Envelope, Error> {
    format!("<omiEnvelope {attributes}>{content}</omiEnvelope>").try_into()
}

fn refusal(content: &str) -> String {
    parse("version='1.0' ttl='0'", content).unwrap_err().text
}

#[test]
fn ttl_is_required_and_not_negative() {
    let ttl = |ttl: &str| parse(&format!("version='2.0' {ttl}"), &format!("<read>{MSG}</read>")).map(|read| read.ttl);
    assert_eq!(ttl("ttl=' 0.5 '").unwrap(), Ttl::For(Duration::from_millis(500)));
    assert_eq!(ttl("ttl='-1.0'").unwrap(), Ttl::Forever);
    assert_eq!(ttl("ttl='1e300'").unwrap(), Ttl::Forever);
    for bad in ["", "ttl=''", "ttl='-2'", "ttl='NaN'", "ttl='soon'"] {
        assert!(ttl(bad).unwrap_err().text.contains("ttl"), "{bad}");
    }
}

#[test]
fn a_bad_request_is_told_what_is_wrong() {
    let nested = "<omiEnvelope version='1.0' ttl='0'><response/></omiEnvelope>";
    for (content, expected) in [
        ("", "empty"),
        ("<get/>", "<get> is not an O-MI request"),
        ("<write/>", "<write> needs a <msg>"),
        ("<cancel/>", "needs a <requestID>"),
        ("<write><msg>1,2</msg></write>", "msgformat"),
        ("<read newest='1' oldest='1'/>", "exclude each other"),
        ("<read newest='0'/>", "newest must be a positive integer"),
        ("<read interval='0.5'/>", "at least 1 second"),
        ("<read begin='today'/>", "begin must be an xs:dateTime"),
        ("<read targetType='fridge'/>", "node or device"),
        (&format!("<read>{MSG}</read>").repeat(2), "need O-MI 2.0"),
        (
            &format!("<cancel>{}</cancel>", "<requestID/>".repeat(65)),
            "more than 64",
        ),
        (
            &format!("<response><result><return returnCode='200'/>{nested}</result></response>"),
            "only requests",
        ),
    ] {
        assert!(refusal(content).contains(expected), "{}", refusal(content));
    }
}

#[test]
fn bad_odf_is_told_what_is_wrong() {
    let deep = "<Object><id>a</id>".repeat(16) + &"</Object>".repeat(16);
    for (object, expected) in [
        ("<Object/>", "needs an <id>"),
        ("<InfoItem/>", "needs the attribute name"),
        ("<Infoitem name='t'/>", "<Infoitem> is not allowed in <Object>"),
        ("<InfoItem name='t'><value unixTime='now'/></InfoItem>", "unixTime"),
        (&deep, "more than 16 levels"),
    ] {
        let text = refusal(&format!(
            "<write><msg><Objects><Object><id>a</id>{object}</Object></Objects></msg></write>"
        ));
        assert!(text.contains(expected), "{text}");
    }
}

/// The expected documents are valid by the published schemas.
#[test]
fn a_response_in_any_order_is_written_as_its_schema_demands() {
    let response = "<response><result>\
        <omiEnvelope version='2.0' ttl='-1'><cancel><requestId>8</requestId></cancel></omiEnvelope>\
        <nodeList><node>xmpp:a@localhost</node></nodeList>\
        <msg><Objects><Object><Object><id>b</id></Object><InfoItem name='t'>\
        <value unixTime='1.5' q='good'>3</value><MetaData/><description>d</description><altname>T</altname>\
        </InfoItem><id>a</id></Object></Objects></msg>\
        <requestId>7</requestId><return returnCode='200'/></result></response>";
    let envelope = parse("version='2.0' ttl='0'", response).unwrap();
    for (dialect, name, value) in [
        (Dialect::V1, "name", "dateTime='1970-01-01T00:00:01.500Z' unixTime='1'"),
        (
            Dialect::V2,
            "altname",
            "q='good' dateTime='1970-01-01T00:00:01.500Z' unixTime='1.5'",
        ),
    ] {
        let version = dialect.version;
        let expected = format!(
            "<omiEnvelope xmlns='http://www.opengroup.org/xsd/omi/{version}/' version='{version}' ttl='0'>\
             <response><result msgformat='odf'><return returnCode='200'/><requestID>7</requestID>\
             <msg><Objects xmlns='http://www.opengroup.org/xsd/odf/{version}/' version='{version}'><Object><id>a</id>\
             <InfoItem name='t'><{name}>T</{name}><description>d</description><MetaData/><value {value}>3</value>\
             </InfoItem><Object><id>b</id></Object></Object></Objects></msg>\
             <nodeList><node>xmpp:a@localhost</node></nodeList>\
             <omiEnvelope version='{version}' ttl='-1'><cancel><requestID>8</requestID></cancel></omiEnvelope>\
             </result></response></omiEnvelope>"
        );
        assert_eq!(
            Envelope {
                dialect,
                ..envelope.clone()
            }
            .to_element()
            .to_bytes(),
            expected
        );
    }
}

#[test]
fn a_request_survives_storage_in_every_dialect() {
    let read =
        "<read callback='0' targetType='device' interval='2.5' newest='3' end='2020-01-01T00:00:00' maxlevels='1'>";
    let parsed = parse("version='2.0' ttl='1.5'", &format!("{read}{MSG}</read>")).unwrap();
    for dialect in Dialect::ALL {
        let envelope = Envelope {
            dialect,
            ..parsed.clone()
        };
        assert_eq!(Envelope::try_from(envelope.to_document()).unwrap(), envelope);
    }
}
