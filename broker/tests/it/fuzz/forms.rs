//! XEP-0004.

use heronry_xmpp::{
    xep::data_forms::Form,
    xml::{Element, Limits},
};

/// A form that was read and is written is the same form.
#[test]
fn fuzz_form() {
    bolero::check!().with_iterations(3000).for_each(|input: &[u8]| {
        let element = Element::parse(input, &Limits::after_auth());
        let Some(form) = element.ok().and_then(|element| Form::parse(&element).ok()) else {
            return;
        };
        let written = form.to_element();
        let again = Form::parse(&written).expect("what we write is a form");
        assert_eq!(again.to_element(), written);
        assert_eq!(again.form_type(), form.form_type());
    });
}
