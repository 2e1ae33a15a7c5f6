//! Fuzz target of templates. Its input chooses among the rules of a grammar, as random text would end in the parser.

use serde_json::json;

use super::bounds::DEPTH_MAX;
use super::*;

/// Choices are separated by `;`. A capital letter stands for one of its own: `S` a statement, `E` an expression, `A` an
/// atom, `O` an operator, `F` a filter, `T` a test, `M` a method, `G` a global function, and `P` parameters.
fn choices(symbol: char) -> Option<&'static str> {
    Some(match symbol {
        'S' => {
            "{{ E }};{{ E }};{{ E }};{{ A }};{{ A | F }};{{ A | F(P) }};{{ A O A }};{{ [E] }};{{ A is T(A) }};\
            S S;{% set a = E %}S;{% set s.a = E %}S;{% set a %}S{% endset %}S;\
            {% if E %}S{% else %}S{% endif %};{% for a in E %}S{% endfor %};{% for _ in range(999) %}S{% endfor %};\
            {% for _ in range(99) %}{% set s.a = E %}{% endfor %}S;{% for a, b in E if E %}S{% continue %}{% endfor %};\
            {% for a in [A] recursive %}S{{ loop([E]) }}{% endfor %};{% macro m(a) %}S{% endmacro %}{{ m(E) }};\
            {% macro m() %}{{ caller(E) }}{% endmacro %}{% call(a) m() %}S{% endcall %};\
            {% filter F %}S{% endfilter %};{% with a = E %}S{% endwith %};\
            {% autoescape E %}S{% endautoescape %};\
            {% for a in E recursive %}S{% else %}S{% endfor %};{{ E ~ loop(E) }};{% break %}"
        }
        'E' => {
            "A;A;A;(A O A);(E O E);(E O E O E);(E | F);(A | F(P));(E | F(P));(E is T);(E is T(E));A.M(P);G(P);[E, E];\
            (E,);{E: E };E[E];E[A:A:A];(-E);(not E);(E if E else E);(E | map('F', P));(E | select('T', P))"
        }
        'P' => ";A;A;E;A, A;E, E;A, A, A;*E;**E;attribute=A;A, default=E",
        'A' => {
            "a;s.a;s;loop;kwargs;value;value_json;value_json.list;value_json.other;none;true;(0);(1);(-1);(3);(999);\
            (99999999999);(9223372036854775807);(-9223372036854775808);(2 ** 126);(0.5);(1e308);'';'a';'é ß';'nan';\
            '%s%9d';'{}{:9}';'(a*)*';'2027-01-01t00:00:00z';('a ' * 999);[];();[1, 'a'];range(999);dict()"
        }
        'O' => "+;-;*;/;//;%;**;~;==;!=;<;>=;in;not in;and;or",
        'F' => {
            "abs;add;as_datetime;as_timestamp;attr;batch;bitwise_and;bool;capitalize;default;dictsort;escape;first;\
            float;format;from_json;groupby;iif;indent;int;is_defined;items;join;last;length;lines;list;map;max;min;\
            multiply;pprint;regex_findall;regex_findall_index;regex_replace;reject;rejectattr;replace;reverse;round;\
            safe;select;selectattr;slice;sort;split;string;sum;title;to_json;tojson;trim;truncate;unique;upper;zip"
        }
        'T' => "defined;divisibleby;eq;in;is_number;lower;lt;match;odd;sameas;search;startingwith",
        'M' => "count;cycle;endswith;find;format;from_keys;get;items;join;replace;rfind;split;splitlines;strip;title",
        'G' => "a;dict;float;int;loop;m;max;namespace;now;range;zip",
        _ => return None,
    })
}

/// The first choice of each symbol leads to an end. It is taken below `levels`, and when the input is used up.
fn expand(rule: &str, levels: u8, input: &mut std::slice::Iter<'_, u8>) -> String {
    let expanded = rule.chars().map(|symbol| {
        let Some(all) = choices(symbol) else {
            return symbol.to_string();
        };
        let byte = input.next().filter(|_| levels > 0 || !"SE".contains(symbol));
        let choice = all.split(';').cycle().nth(byte.copied().unwrap_or_default().into());
        expand(choice.unwrap(), levels.saturating_sub(1), input)
    });
    expanded.collect()
}

fn template(input: &[u8]) -> String {
    expand("{% set s = namespace(a=A) %}{% set a = A %}S", 4, &mut input.iter())
}

fn depth(json: &Json) -> usize {
    let members = json.as_object().into_iter().flat_map(|members| members.values());
    json.as_array()
        .into_iter()
        .flatten()
        .chain(members)
        .map(|inner| 1 + depth(inner))
        .max()
        .unwrap_or_default()
}

/// Runs a template, and checks the bounds. The fuzzer itself watches time and memory.
fn judged(template: &str) -> Result<Option<Output>, String> {
    let (runner, json) = (Runner::new(0), json!({"a": 1, "list": [{"a": 2}, {"a": "b"}]}));
    let outcome = runner.run(template, &Variables::new(&json!("21.5"), Some(&json)));
    let used = RUNNER_FUEL - runner.fuel.get();
    assert!(used <= FUEL + template.len() as u64, "{template}");
    assert!(outcome.is_err() || check(template).is_ok(), "{template}");
    // MiniJinja's ranges and slices are known to overflow. Any other panic is news.
    let is_news = |problem: &String| problem.starts_with("it cannot be run") && !problem.ends_with("with overflow");
    assert!(!outcome.as_ref().is_err_and(is_news), "{template}");
    if let Ok(Some(Output { text, value })) = &outcome {
        assert!(text.len() <= BYTES_MAX && text.len() as u64 <= used * 64, "{template}");
        assert!(depth(value) <= DEPTH_MAX, "{template}");
    }
    outcome
}

#[test]
fn fuzz_templates() {
    bolero::check!().with_iterations(1000).for_each(|input: &[u8]| {
        let text = String::from_utf8_lossy(input);
        for template in [&*template(input), &text, &format!("{{{{ {text} }}}}")] {
            drop(judged(template));
        }
    });
}

#[test]
fn the_grammar_reaches_values_and_bounds() {
    let mut seed = 1_u64;
    let mut byte = |_| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        seed.to_be_bytes()[0]
    };
    let outcomes = Vec::from_iter((0..1000).map(|_| judged(&template(&[0; 64].map(&mut byte)))));
    assert!(outcomes.iter().flatten().flatten().count() > 100);
    for bound in ["fuel", "writes more", "recursion"] {
        assert!(
            outcomes
                .iter()
                .any(|outcome| outcome.as_ref().is_err_and(|it| it.contains(bound))),
            "{bound}"
        );
    }
}
