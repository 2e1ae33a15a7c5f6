//! XEP-0157: Contact Addresses for XMPP Services: whom to tell about abuse, failures and holes, as a form in the
//! broker's disco#info (XEP-0128).

use crate::spec::Spec;
use crate::xep::data_forms::{Field, FieldType, Form, Kind};
use crate::xml::Element;

/// What the form is for (§7.1).
const FORM_TYPE: &str = "http://jabber.org/network/serverinfo";

/// Its line among the extensions. There is no feature to advertise: the form is there, or is not.
pub static SPEC: Spec = Spec {
    document: "XEP-0157",
    title: "Contact Addresses for XMPP Services",
    version: "1.1.1",
    host_features: &[],
    account_features: &[],
};

/// Forms in disco#info: that of contact addresses is one.
pub static SPEC_EXTENSIONS: Spec = Spec {
    document: "XEP-0128",
    title: "Service Discovery Extensions",
    version: "1.0.1",
    host_features: &[],
    account_features: &[],
};

/// Whom to turn to, as URIs such as `mailto:abuse@example.org` or `xmpp:admin@example.org`. An empty list is not shown.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ContactAddresses {
    /// About abusive traffic.
    pub abuse: Vec<String>,
    /// The administrators.
    pub admin: Vec<String>,
    /// For feedback.
    pub feedback: Vec<String>,
    /// About sales and marketing.
    pub sales: Vec<String>,
    /// About security.
    pub security: Vec<String>,
    /// Where the state of the service is told.
    pub status: Vec<String>,
    /// For help.
    pub support: Vec<String>,
}

impl ContactAddresses {
    /// The form for disco#info; none when there are no addresses.
    pub fn form(&self) -> Option<Element> {
        let lists = [
            ("abuse-addresses", &self.abuse),
            ("admin-addresses", &self.admin),
            ("feedback-addresses", &self.feedback),
            ("sales-addresses", &self.sales),
            ("security-addresses", &self.security),
            ("status-addresses", &self.status),
            ("support-addresses", &self.support),
        ];
        let mut form = Form::new(Kind::Result, FORM_TYPE);
        for (var, addresses) in lists.into_iter().filter(|(_, addresses)| !addresses.is_empty()) {
            // XEP-0004 §3.3: only fields of such a type have several values.
            form = form.with(Field::of(FieldType::ListMulti, var, addresses.clone()));
        }
        form.own_fields().next().is_some().then(|| form.to_element())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Example 2, with what is configured and nothing else.
    #[test]
    fn the_form_has_what_is_configured() {
        let addresses = ContactAddresses {
            abuse: vec![
                "mailto:abuse@shakespeare.lit".to_owned(),
                "xmpp:abuse@shakespeare.lit".to_owned(),
            ],
            status: vec!["https://status.shakespeare.lit".to_owned()],
            ..ContactAddresses::default()
        };
        let mut xml = String::new();
        addresses.form().expect("a form").write_str(&mut xml, "");
        assert_eq!(
            xml,
            "<x xmlns='jabber:x:data' type='result'>\
             <field var='FORM_TYPE' type='hidden'><value>http://jabber.org/network/serverinfo</value></field>\
             <field var='abuse-addresses' type='list-multi'><value>mailto:abuse@shakespeare.lit</value><value>xmpp:abuse@shakespeare.lit</value></field>\
             <field var='status-addresses' type='list-multi'><value>https://status.shakespeare.lit</value></field></x>"
        );
        assert_eq!(ContactAddresses::default().form(), None);
    }
}
