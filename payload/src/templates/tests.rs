//! Tests of templates. `node/tests/interop/zigbee2mqtt` compares those of real devices with Python's Jinja2.

use serde_json::json;

use super::*;

fn run_by(runner: &Runner, template: &str) -> Result<Option<Json>, String> {
    let json = json!({"n": 41, "text": "21.55", "on": true, "none": null, "list": [{"id": 2}], "empty": ""});
    let output = runner.run(template, &Variables::new(&json!("0x1F"), Some(&json)))?;
    Ok(output.map(|output| output.value))
}

fn run(template: &str) -> Result<Option<Json>, String> {
    run_by(&Runner::new(100_000_000), template)
}

#[test]
fn a_template_gives_what_it_gives_in_home_assistant() {
    for (template, expected) in [
        ("{{ value_json.n }}", json!(41)),
        (" {{ value_json.text }}\n", json!("21.55")),
        ("{{ value_json.none }}", json!(null)),
        ("{{ value_json.empty }}", json!("")),
        ("{{ value_json.on }} {{ value_json.none }}", json!("True None")),
        (
            "{{ 40 < value_json.n <= 41 }} {{ 42 < value_json.n < 50 }}",
            json!("True False"),
        ),
        ("ü{{ max(*[2*3, 1]) * 2 ** 2 }}", json!("ü24")),
        ("{{ '%02d ' | format(7) | trim | tojson }}", json!(r#""07""#)),
        (
            "{% for a in [1, 2] %}{% if a > 1 %}{% break %}{% endif %}{{ a }}{% endfor %}",
            json!(1),
        ),
        ("{{ value_json.list.0.id }}", json!(2)),
        ("{{ value_json.n | float | multiply(2.55) | round }}", json!(105)),
        ("{{ value_json.text | round(1, 'floor') }}", json!(21.5)),
        ("{{ value | int(base=16) | bitwise_and(3) }}", json!(3)),
        ("{{ float(value, default=7) }}", json!(7)),
        ("{{ value | float(none) }}", json!(null)),
        ("{{ max(value_json.n, 3) > 40 }}", json!(true)),
        ("{{ 'off' | bool | iif('a', 'b') }}", json!("b")),
        ("{{ 'hot' in value_json.get('errors', []) }}", json!(false)),
        ("{{ '{:02x}'.format(10) }}", json!("0a")),
        ("{{ 'one two three' | truncate(9, false, '.', 0) }}", json!("one two.")),
        (
            "{{ 'a1 b2' | regex_findall('([a-z])([0-9])') | rejectattr(0, 'eq', 'a') | map(attribute=1) | first }}",
            json!("2"),
        ),
        ("{{ 'a1 b2' | regex_replace('[0-9]', '') }}", json!("a b")),
        ("{{ dict.from_keys([('a', 1)]) | to_json }}", json!(r#"{"a":1}"#)),
        (
            "{{ (as_timestamp(now()) - value_json.n) | timestamp_local }}",
            json!("1970-01-01T00:00:59+00:00"),
        ),
        (
            "{% set s = namespace(n=0) %}{% for a, b in zip([1, 2], [3, 4]) if a %}{% set s.n = s.n + a * b %}{% endfor %}{{ s.n }}",
            json!(11),
        ),
        ("{% set s = namespace() %}{% set s.s = s %}{{ s }}", json!({"s": {}})),
    ] {
        assert_eq!(run(template), Ok(Some(expected)), "{template}");
    }
}

#[test]
fn nothing_is_made_of_a_value_that_is_missing() {
    for rest in [
        "",
        ".deeper",
        " | float",
        " | int",
        " * 10",
        " > 0",
        " < 5 < 9",
        " >= 5 > 1",
        " is lt 5",
        " | is_defined",
        " | round(1)",
    ] {
        assert_eq!(run(&format!("{{{{ value_json.other{rest} }}}}")), Ok(None), "{rest}");
    }
    for rest in [" | float", " | int", " * 10", " < 5", " | round", " | no_such_filter"] {
        assert!(run(&format!("{{{{ value_json.none{rest} }}}}")).is_err(), "{rest}");
    }
}

#[test]
fn a_template_is_bounded_in_time_memory_depth_and_output() {
    let repeated = |step| {
        format!("{{% set s = namespace(a='a') %}}{{% for _ in range(999) %}}{{% set s.a = {step} %}}{{% endfor %}}")
    };
    let huge = format!("{}1{}", "[".repeat(12), "] * 9".repeat(12));
    for (template, reason) in [
        (
            "{% for a in range(999) %}{% for b in range(999) %}{% endfor %}{% endfor %}",
            "fuel",
        ),
        ("{% for a in [1] recursive %}{{ loop([1]) }}{% endfor %}", "recursion"),
        ("{{ 'a' * 99999999 }}", "fuel"),
        ("{{ '{:999999999}'.format(1) }}", "fuel"),
        ("{{ '%999999999d' | format(1) }}", "fuel"),
        ("{{ ('a' * 30000).replace('a', 'a' * 30000) }}", "fuel"),
        ("{{ 'a' | map(*(['map'] * 900 + ['upper'])) }}", "not offered"),
        ("{{ ['a'] | map('select', 'in', 'a') }}", "not offered"),
        (
            "{% for a in [1] %}{% with %}{% break %}{% endwith %}{% endfor %}",
            "leave no block",
        ),
        ("{{ 2 in [1] * 99999999 }}", "fuel"),
        ("{{ [[1]] | tojson(indent=999999999) }}", "indent"),
        ("{{ '{:}>99999999999999}'.format(1) }}", "fuel"),
        ("{{ ('%(a).1s' * 300) | format(a='a' * 10000) }}", "fuel"),
        ("{{ ('a' * 9000).strip('b' * 9000 ~ 'a') }}", "fuel"),
        ("{{ ('a' * 9000) | trim('b' * 9000 ~ 'a') }}", "fuel"),
        ("{{ [namespace()] }}", "inside another"),
        ("{{ [] | chain([]) }}", "unknown"),
        ("{{ 'a' * 5000 }}", "writes more"),
        ("{{ 'a' is match('(a{999}){999}') }}", "too large"),
        (&repeated("s.a ~ s.a"), "fuel"),
        (&repeated("[s.a, s.a]"), "fuel"),
        (&repeated("[s.a]"), "levels"),
        (&format!("{{{{ {huge} == {huge} }}}}"), "fuel"),
        (&"{% set a = [a, a] %}".repeat(100), "fuel"),
        (&format!("{{{{ {}1 }}}}", "-".repeat(4000)), "too long"),
        (&format!("{{{{ {} }}}}", "(".repeat(1000)), "too long"),
        (&"a".repeat(BYTES_MAX + 1), "4096 bytes"),
    ] {
        let outcome = run(template);
        assert!(
            outcome.as_ref().is_err_and(|it| it.contains(reason)),
            "{template}: {outcome:?}"
        );
    }
}

#[test]
fn the_templates_of_a_message_share_their_fuel_also_when_they_fail() {
    let (runner, template) = (Runner::new(0), "{% for a in range(999) %}{% endfor %}{{ a.b.c }}");
    assert_eq!(run_by(&runner, template), Ok(None));
    assert!((0..100).any(|_| run_by(&runner, template).is_err_and(|it| it.contains("used up"))));
}

#[test]
fn sums_of_empty_lists_do_not_pile_up() {
    let template = ["{% set a = [] %}", &"{% set a = a + a %}".repeat(60), "{{ a }}"].concat();
    assert_eq!(run(&template), Ok(Some(json!([]))));
}

#[test]
fn each_use_of_a_large_value_costs_fuel_but_not_the_search_for_a_member() {
    let members = Json::from_iter((0..1000).map(|at| (at.to_string(), at)));
    let variables = Variables::new(&Json::Null, Some(&json!({"a": [members], "b": [members]})));
    let run = |template: String| Runner::new(0).run(&template.replace('@', "value_json"), &variables);
    let often = |part| {
        run(format!(
            "{{% for _ in range(99) %}}{{% set x = {part} %}}{{% endfor %}}"
        ))
    };
    for part in [
        "@.a == @.b",
        "@.a[0] in @.b",
        "@ | int(0)",
        "bool(@, 0)",
        "@ is startingwith('a')",
        "@[@]",
        "@.a.count(@.b[0])",
    ] {
        assert!(often(part).is_err_and(|it| it.contains("fuel")), "{part}");
    }
    let selected = run("{{ ('a' * 999) | select('startingwith', @) }}".to_owned());
    assert!(selected.is_err_and(|it| it.contains("fuel")));
    for part in ["@['a']", "@.get('c', 0)", "'a' in @", "@ is defined"] {
        assert_eq!(often(part), Ok(None), "{part}");
    }
}

#[test]
fn an_overflow_in_the_library_fails_only_its_template() {
    let runner = Runner::new(0);
    // Without checks for overflow it is right.
    let last = run_by(&runner, "{{ [1, 2][::-9223372036854775807 - 1] }}");
    assert!(last.is_err() || last == Ok(Some(json!([2]))));
    assert_eq!(run_by(&runner, "{{ 1 }}"), Ok(Some(json!(1))));
}
