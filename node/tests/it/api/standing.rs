//! Rights of roles to things, and imports with owners, by commands and routes.

use std::{fs, path::Path};

use serde_json::json;

use super::{
    Api,
    things::{refused, run, said},
};
use crate::{guide::follow, process::Place};

#[test]
fn the_page_can_be_followed() {
    follow(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/things/standing.md"));
}

#[test]
fn a_role_has_its_rights_until_the_owner_denies_them() {
    let place = Place::new();
    let _broker = place.start();
    let api = Api::of(&place);
    for line in [
        "user add anna --no-password",
        "user add service --no-password --role backend",
        "user add fritz --no-password --role fitter",
        "thing add sold MODEL=pump --owner anna",
        "thing add stocked MODEL=pump KEY=k",
        "thing add lamp MODEL=lamp --owner anna",
    ] {
        run(&place, line).ok();
    }
    let controlled = |who: &str| {
        ["sold", "stocked", "lamp"]
            .map(|thing| run(&place, &format!("thing set {thing} --desired On=1 --as {who}")).code == Some(0))
    };
    let apply = |more: &str| {
        let rule = "[[rule]]\nwho = ['role:backend']\nallow = ['control']\nthings = ['tag.MODEL=pump']\n";
        let file = place.directory.path().join("policy.toml");
        fs::write(&file, [rule, more].concat()).unwrap();
        place.run(&["policy", "apply", file.to_str().unwrap()]).ok();
    };
    assert_eq!(controlled("service"), [false; 3]);
    apply("");
    assert_eq!(controlled("service"), [true, true, false]);
    let standing = json!([{"action": "control", "who": "role:backend", "except_who": [], "allow": true, "despite_owner": false, "line": 1}]);
    assert_eq!(said(&place, "thing rules sold")["standing"], standing);
    assert_eq!(api.get("/things/stocked/rules")["standing"], standing);

    run(&place, "thing rule sold deny control role:backend").ok();
    run(&place, "thing rule sold allow control role:fitter").ok();
    assert_eq!(
        [controlled("service"), controlled("fritz")],
        [[false, true, false], [true, false, false]]
    );
    apply("despite_owner = true");
    assert_eq!(controlled("service"), [true, true, false]);

    api.ask("DELETE /things/sold/rules/control/role:fitter").json(204);
    refused(&place, "thing rule sold delete control role:fitter", "no such rule");
    assert_eq!(said(&place, "thing rules sold")["rules"][0]["who"], "role:backend");
    let mistyped = run(
        &place,
        "user change service --remove-role bakend --remove-attribute site",
    )
    .ok();
    for absent in ["had no role bakend", "had no attribute site"] {
        assert!(mistyped.stderr.contains(absent), "{mistyped:?}");
    }
    assert_eq!(run(&place, "user set service --remove-role backend").ok().stderr, "");
    assert_eq!([controlled("service"), controlled("fritz")], [[false; 3]; 2]);
}

#[test]
fn an_import_gives_things_to_their_owners_and_tells_its_progress() {
    let place = Place::new();
    let _broker = place.start();
    run(&place, "user add maker --no-password").ok();
    let lines: String = (0..4200).map(|number| format!("p{number},{number},maker\n")).collect();
    let file = place.directory.path().join("things.csv");
    fs::write(&file, format!("jid,SN,Owner\nsold,a,anna\nstocked,b,\n{lines}")).unwrap();
    let import = || place.run(&["thing", "import", file.to_str().unwrap()]);
    assert!(
        import()
            .stdout
            .starts_with("line 2: there is no account anna@localhost")
    );
    assert_eq!(Api::of(&place).get("/account-count")["accounts"], 1);

    run(&place, "user add anna --no-password").ok();
    let first = import().ok();
    assert!(
        first.stderr.contains("4096 of 4202 things") && first.stdout.ends_with("4201 given to their owners\n"),
        "{first:?}"
    );
    assert_eq!(said(&place, "thing list --owner anna")[0]["tags"], json!({"SN": "a"}));
    assert_eq!(said(&place, "thing list --owner maker").as_array().unwrap().len(), 4200);
    assert!(
        import()
            .ok()
            .stdout
            .ends_with("1 registered, 4201 claimed already, 0 accounts created\n")
    );
}
