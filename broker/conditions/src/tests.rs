use super::*;

const DAY: u64 = 86_400_000_000;

fn holds(condition: &str, values: &[Value]) -> bool {
    Conditions::parse(&[condition])
        .unwrap()
        .hold(10 * DAY, |_| values.to_vec())
}

#[test]
fn a_text_is_compared_as_its_operand_says() {
    for (condition, met, unmet) in [
        (
            "tag.FIRMWARE<1.9.0",
            "1.2.3|v1.8|1|1.9.0-rc1",
            "1.10.0|1.9|1.9.0+5|unknown||1.2.x",
        ),
        ("FIRMWARE<1.10.0", "1.2.3|1.9.0", "1.10.0|1.10"),
        (
            "reported.version >= v2.1",
            "2.1.0|2.10|14.1.0(release-tasmota)",
            "2.0.9|2027-01-31|n/a",
        ),
        ("reported.fw>2.0.0-rc2", "2.0.0-rc10|2.0.0", "2.0.0-beta7"),
        ("reported.fw!=v2", "2.0.1", "2.0.0|broken"),
        ("reported.fw=1.2.3+5", "1.2.3+5", "1.2.3+6"),
        ("reported.version<2", "1.9.3", "10"),
        ("reported.version=1.1", "1.1.0", "1.10"),
        ("reported.battery<20", "3|19.5|-1", "20|100|low|NaN|-inf|"),
        (
            "tag.ICCID=8949000000000000001",
            "8949000000000000001",
            "8949000000000000002",
        ),
        ("tag.SN=007", "007", "7"),
        ("tag.KIND=valve", "valve", "Valve"),
        ("tag.MODEL!=\"100\"", "lamp", "100"),
        ("attribute.note='=1*'", "=1*", "=12"),
        ("tag.FIRMWARE=1.2.*", "1.2.3", "1.20.3"),
        ("name=HP-*1*1", "hp-11|Hp-2131", "hp-1|xhp-11"),
        ("address=10.1.0.0/16", "10.1.2.3", "10.2.0.1|::1"),
        ("address!=::ffff:10.0.0.1", "10.0.0.2", "10.0.0.1"),
        ("certificate.serial=0A:FF", "0aff", "0afe"),
        ("MODEL=V8", "V8", "8"),
        ("FIRMWARE<>1.9.0", "unknown", "1.9.0"),
        ("SN<2", "10", "3"),
        ("SN~%1*%", "1*0", "10"),
    ] {
        for (texts, expected) in [(met, true), (unmet, false)] {
            for text in texts.split('|') {
                assert_eq!(holds(condition, &[text.into()]), expected, "{condition} for {text:?}");
            }
        }
        assert!(!holds(condition, &[]), "{condition} without a value");
    }
}

#[test]
fn a_version_without_an_order_is_told_from_one_that_fails() {
    for (conditions, text, is_incomparable) in [
        (&["reported.version<v2"][..], "715fdae", true),
        (&["reported.version<2.1.0"][..], "2.1.0-1", true),
        (&["reported.version!=2.1.0"][..], "unknown", true),
        (&["reported.fw<2.5"][..], "2.4.1", true),
        (&["reported.version<v2"][..], "2.1.0-1", false),
        (&["reported.version=2.1.0"][..], "715fdae", false),
        (&["reported.battery<20"][..], "low", false),
        (&["reported.version<v2", "reported.model=a"][..], "715fdae", false),
    ] {
        let verdict = Conditions::parse(conditions).unwrap().judge(0, |_| vec![text.into()]);
        assert_ne!(verdict, Verdict::Met);
        assert_eq!(
            matches!(verdict, Verdict::Incomparable(..)),
            is_incomparable,
            "{conditions:?} for {text}"
        );
    }
    assert!(holds("reported.version!=2.1.0", &["2.1.0-1".into()]));
}

#[test]
fn numbers_times_and_roles_are_compared() {
    let (number, day) = (Value::Number, |day: u64| Value::Time(day * DAY));
    for (condition, met, unmet) in [
        ("V<2", vec![number(1.5)], vec![number(10.0)]),
        ("#watt<>0", vec![number(5.0)], vec![number(0.0)]),
        ("reported.version>=v2", vec![number(2.0)], vec![number(1.0)]),
        ("offline_for>1d", vec![day(8)], vec![day(9)]),
        ("certificate.expires_in<30d", vec![day(1)], vec![day(40)]),
        ("last_contact<1970-01-03", vec![day(1)], vec![day(2)]),
        ("last_contact=never", vec![], vec![day(1)]),
        ("role=b", vec!["a".into(), "b".into()], vec!["a".into()]),
        ("role!=b", vec!["a".into()], vec!["a".into(), "b".into()]),
    ] {
        assert!(holds(condition, &met) && !holds(condition, &unmet), "{condition}");
    }
}

#[test]
fn a_mistake_is_refused_with_advice() {
    for (condition, advice) in [
        ("ofline_for>1d", "did you mean offline_for?"),
        ("offline>1d", "did you mean offline_for?"),
        ("reportd.Battery<20", "did you mean reported.Battery?"),
        ("tags.MODEL=a", "did you mean tag.MODEL?"),
        ("attr.site=a", "did you mean attribute.site?"),
        ("tag.=a", "did you mean tag.NAME?"),
        ("offline_for", "in quotes for a shell"),
        ("offline_for>1", "a duration such as"),
        ("state=ofline", "one of online, offline"),
        ("state==online", "equal is ="),
        ("tag.A=", "no value"),
        ("=é", "a field has a name"),
        ("tag.FIRMWARE<1.9", "as in v1.9"),
        ("REV<1.9", "as in v1.9"),
        ("tag.A<1.2.x", "a version is written"),
        ("reported.battery<20%", "without a unit"),
        ("V<two", "V is a number"),
        ("address=10.1", "an IP address"),
        ("reported.version<v2.1 and tag.MODEL=b", "each condition by itself"),
        ("reported.version<2.1.0+5,state=online", "each condition by itself"),
        ("tag.A!=a or state=online", "each condition by itself"),
        ("tag.A!='a' and tag.B='b'", "each condition by itself"),
        ("MODEL<>a&&V<2", "each condition by itself"),
        ("reported.version<v2.1 beta", "a version is written"),
    ] {
        for parsed in [Conditions::parse(&[condition]), Conditions::parse_target(&[condition])] {
            let refusal = parsed.unwrap_err().0;
            assert!(refusal.contains(advice), "{refusal}");
        }
    }
    assert!(Conditions::parse(&["A=1"; CONDITIONS_MAX + 1]).is_err());
}

#[test]
fn a_text_may_have_blanks_and_signs() {
    for (condition, text) in [
        ("tag.A=heat pump", "heat pump"),
        ("tag.A=YQ==", "YQ=="),
        ("tag.A='CN=a, O=b'", "CN=a, O=b"),
        ("R=https://a/?b=1&c=2", "https://a/?b=1&c=2"),
    ] {
        assert!(holds(condition, &[text.into()]), "{condition}");
    }
}

#[test]
fn only_a_rollout_takes_any_name_for_a_tag() {
    assert!(
        Conditions::parse(&["model=lamp"])
            .unwrap_err()
            .0
            .contains("the nearest is")
    );
    assert_eq!(
        Conditions::parse_target(&["model=lamp", "v<2"]),
        Conditions::parse(&["MODEL=lamp", "#V<2"])
    );
}

#[test]
fn values_are_sorted_as_people_do() {
    for (field, texts) in [
        ("tag.A", ["-80", "-9", "21.25", "21.5"]),
        ("FIRMWARE", ["1.2", "1.2.1", "1.9", "1.10"]),
    ] {
        let field: Field = field.parse().unwrap();
        assert!(
            texts.is_sorted_by_key(|text| field.sort_key(&Value::from(*text))),
            "{field}"
        );
    }
    let numbers = [-10.0, -2.5, 0.0, 3.0, 20.0].map(Value::Number).into_iter();
    let texts = ["", "1.9.0", "1.10.0", "hp", "hp-0", "HP-9", "hp-010", "hp-10a"].map(Value::from);
    assert!(
        numbers
            .chain(texts)
            .map(|it| it.sort_key())
            .is_sorted_by(|a, b| a < b && !b.starts_with(a))
    );
}
