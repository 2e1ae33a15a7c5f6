//! Bounds of a template beyond MiniJinja's fuel, which counts neither how deep a value is nor how often it has the same
//! part, and lets a namespace contain itself. Checks for these are added to the compiled program.

use std::cmp::Ordering;

use minijinja::machinery::ast::Stmt;
use minijinja::machinery::{self, CodeGenerator, Instruction, Instructions, Token};
use minijinja::value::{Tuple, ValueKind};
use minijinja::{Environment, Error, ErrorKind, State, Value};

use super::{BYTES_MAX, USED, refusal};

/// Operators, brackets and names in one tag. The parser and the compiler recurse for them.
const TOKENS_MAX: usize = 128;

/// Levels of a value, of brackets, and of scopes.
pub(super) const DEPTH_MAX: usize = 24;

/// Filters that no template can spell.
const WEIGH: &str = "$weigh";
const COPY: &str = "$copy";
const ORDERED: &str = "$ordered";
const OPERANDS: &str = "$operands";
const SEARCHED: &str = "$searched";

/// Filters that use their arguments once for each item.
#[rustfmt::skip]
pub(super) const FOR_EACH: [&str; 12] = [
    "groupby", "join", "map", "max", "min", "reject", "rejectattr", "select", "selectattr", "sort", "sum", "unique",
];

/// Such uses of a small argument for a unit of fuel.
const USES_PER_FUEL: usize = 16;

/// A variable that is 1. See [`prepare`].
const ONE: &str = "__one";

pub(super) fn add(environment: &mut Environment<'_>) {
    environment.set_recursion_limit(DEPTH_MAX);
    environment.remove_global("debug");
    environment.add_global(ONE, 1);
    // What is lazy can have any number of empty parts, which weigh nothing. Jinja has no `chain`.
    environment.remove_filter("chain");
    environment.add_filter(WEIGH, |state: &State, value: Value| -> Result<Value, Error> {
        weigh(state, &value, 0)?;
        Ok(match value.kind() {
            ValueKind::Iterable => Vec::from_iter(value.try_iter()?).into(),
            _ => value,
        })
    });
    environment.add_filter(COPY, |state: &State, value: Value| {
        weigh(state, &value, 0).and_then(|()| copy(value))
    });
    environment.add_filter(OPERANDS, weigh_operands);
    environment.add_filter(SEARCHED, |state: &State, value: Value| match value.kind() {
        ValueKind::Map => Ok(value),
        _ => weigh(state, &value, 0).map(|()| value),
    });
    environment.add_filter(ORDERED, |pair: Value| -> Result<Value, Error> {
        order(&pair.get_item_by_index(0)?, &pair.get_item_by_index(1)?)?;
        Ok(pair)
    });
    let mut compare = |names: &[&'static str], holds: fn(Ordering) -> bool| {
        let test = move |one: Value, other: Value| order(&one, &other).map(holds);
        environment.add_filter(names[0], test);
        for name in names {
            environment.add_test(*name, test);
        }
    };
    compare(&["<", "lt", "lessthan"], Ordering::is_lt);
    compare(&["<=", "le"], Ordering::is_le);
    compare(&[">", "gt", "greaterthan"], Ordering::is_gt);
    compare(&[">=", "ge"], Ordering::is_ge);
}

/// Takes what [`prepare`] has made.
pub(super) fn compile(template: &str) -> Result<Instructions<'_>, Error> {
    use Instruction::*;
    let mut generator = CodeGenerator::new("", template);
    let tree = machinery::parse(template, "", Default::default())?;
    check_exits(&tree, false)?;
    generator.compile_stmt(&tree);
    let (mut program, _) = generator.finish();
    // An instruction with a check becomes a jump behind the end and back, so that all others keep their places.
    let end = program.add(Jump(u32::MAX));
    let mut last = end;
    for at in 0..end {
        let Some(instruction) = program.get_mut(at) else { break };
        let before = operand_checks(instruction)?;
        let detour = match instruction.clone() {
            // `loop.changed(loop)` would never be freed.
            CallMethod("changed", _) => return Err(refusal("`changed` is not offered")),
            Lt => vec![filter("<", 2)],
            Lte => vec![filter("<=", 2)],
            Gt => vec![filter(">", 2)],
            Gte => vec![filter(">=", 2)],
            // The first of `a < b < c`. The type of the operator is private; these are the four above.
            CompareAndPreserve(operator) if (2..=5).contains(&(operator as u8)) => vec![
                BuildList(Some(2)),
                filter(ORDERED, 1),
                UnpackList(2),
                Swap,
                CompareAndPreserve(operator),
            ],
            sets @ SetAttr(_) => vec![Swap, filter(COPY, 1), Swap, sets],
            LoadConst(value) if value.as_object().is_none() || value.is_kwargs() => continue,
            makes @ (LoadConst(_) | BuildList(_) | BuildTuple(_) | BuildMap(_) | Add | Mul | Slice | Iterate(_)
            | ApplyFilter(..) | CallFunction(..) | CallMethod(..) | CallObject(_)) => vec![makes, filter(WEIGH, 1)],
            _ if before.is_empty() => continue,
            other => vec![other],
        };
        *instruction = Jump(last + 1);
        for instruction in before.into_iter().chain(detour).chain([Jump(at + 1)]) {
            last = program.add(instruction);
        }
    }
    Ok(program)
}

/// MiniJinja's `break` and `continue` do not close the blocks that they leave, and it panics at the end of the loop.
fn check_exits(statement: &Stmt<'_>, may_exit: bool) -> Result<(), Error> {
    let all = |body: &[Stmt<'_>], may_exit| body.iter().try_for_each(|inner| check_exits(inner, may_exit));
    match statement {
        Stmt::Break(_) | Stmt::Continue(_) if !may_exit => {
            Err(refusal("`break` and `continue` leave no block but `if`"))
        }
        Stmt::ForLoop(it) => all(&it.body, true).and_then(|()| all(&it.else_body, may_exit)),
        Stmt::IfCond(it) => all(&it.true_body, may_exit).and_then(|()| all(&it.false_body, may_exit)),
        Stmt::Template(it) => all(&it.children, false),
        Stmt::WithBlock(it) => all(&it.body, false),
        Stmt::SetBlock(it) => all(&it.body, false),
        Stmt::AutoEscape(it) => all(&it.body, false),
        Stmt::FilterBlock(it) => all(&it.body, false),
        Stmt::Macro(it) => all(&it.body, false),
        Stmt::CallBlock(it) => all(&it.macro_decl.body, false),
        _ => Ok(()),
    }
}

fn filter(name: &str, arguments: u16) -> Instruction<'_> {
    Instruction::ApplyFilter(name, Some(arguments), !0)
}

/// What pays for the values that an instruction may compare, hash or write. A large value is made once, and used often.
fn operand_checks<'s>(instruction: &Instruction<'s>) -> Result<Vec<Instruction<'s>>, Error> {
    use Instruction::*;
    let is_for_each = matches!(instruction, ApplyFilter(name, ..) if FOR_EACH.contains(name));
    let count = match *instruction {
        ApplyFilter(_, None, _) if is_for_each => return Err(refusal("`*` is not offered in this filter")),
        // To look for one member of a message costs the same however many it has.
        PerformTest("defined" | "undefined" | "none" | "mapping", ..) => 0,
        CallMethod("get", Some(count)) => usize::from(count).saturating_sub(1),
        In => return Ok(vec![filter(SEARCHED, 1), Swap, filter(WEIGH, 1), Swap]),
        Emit | GetItem => 1,
        Eq | Ne | Lt | Lte | Gt | Gte | CompareAndPreserve(_) | StringConcat => 2,
        Slice => 4,
        BuildMap(pairs) => 2 * pairs,
        UnpackLists(count) | MergeKwargs(count) => count,
        ApplyFilter(_, Some(count), _)
        | PerformTest(_, Some(count), _)
        | CallFunction(_, Some(count))
        | CallMethod(_, Some(count))
        | CallObject(Some(count)) => count.into(),
        _ => 0,
    };
    Ok(match count {
        0 => Vec::new(),
        _ => vec![
            BuildList(Some(count)),
            LoadConst(is_for_each.into()),
            filter(OPERANDS, 2),
            UnpackList(count),
        ],
    })
}

/// Returns them reversed, as `UnpackList` leaves the first on top.
fn weigh_operands(state: &State, all: Value, is_for_each: bool) -> Result<Vec<Value>, Error> {
    let (mut operands, mut items) = (Vec::from_iter(all.try_iter()?), 0);
    for (at, operand) in operands.iter().enumerate() {
        let before = spend(state, 0).map(|()| USED.get())?;
        weigh(state, operand, 0)?;
        let weight = (USED.get() - before) as usize;
        spend(state, weight.saturating_mul(items) / USES_PER_FUEL)?;
        if is_for_each && at == 0 {
            items = weight.max(operand.len().unwrap_or_default());
        }
    }
    operands.reverse();
    Ok(operands)
}

/// Uses fuel, and notes how much the run has used.
pub(super) fn spend(state: &State, fuel: usize) -> Result<(), Error> {
    state.consume_fuel(fuel as u64)?;
    USED.set(state.fuel_levels().map_or(0, |(used, _)| used));
    Ok(())
}

/// Pays for all that is in a value.
pub(super) fn weigh(state: &State, value: &Value, depth: usize) -> Result<(), Error> {
    spend(state, 1 + value.as_str().map_or(0, |text| text.len() / 64))?;
    match value.kind() {
        _ if depth > DEPTH_MAX => Err(refusal(format!("a value has more than {DEPTH_MAX} levels"))),
        ValueKind::Seq | ValueKind::Iterable => value.try_iter()?.try_for_each(|item| weigh(state, &item, depth + 1)),
        // It could grow after all that refers to it has been weighed.
        ValueKind::Map if depth > 0 && is_namespace(value) => Err(refusal("a namespace is inside another value")),
        ValueKind::Map => value.try_iter()?.try_for_each(|key| {
            weigh(state, &key, depth + 1)?;
            weigh(state, &value.get_item(&key)?, depth + 1)
        }),
        _ => Ok(()),
    }
}

fn is_namespace(value: &Value) -> bool {
    value
        .as_object()
        .is_some_and(|it| it.type_name().ends_with("::Namespace"))
}

/// A value that has been weighed, as data that refers to nothing else.
fn copy(value: Value) -> Result<Value, Error> {
    let items = || value.try_iter()?.map(copy).collect::<Result<Vec<_>, Error>>();
    Ok(match value.kind() {
        _ if value.is_tuple() => Tuple::from(items()?).into(),
        ValueKind::Seq | ValueKind::Iterable => items()?.into(),
        ValueKind::Map => {
            let members = value
                .try_iter()?
                .map(|key| Ok((copy(key.clone())?, copy(value.get_item(&key)?)?)));
            Value::from_pairs(members.collect::<Result<Vec<_>, Error>>()?)
        }
        ValueKind::Plain => return Err(refusal("a namespace takes only data")),
        _ => value,
    })
}

/// As in Python. MiniJinja orders any two values, so that `none < 5` would be a reading.
fn order(one: &Value, other: &Value) -> Result<Ordering, Error> {
    use ValueKind::{Number, String, Undefined};
    match (one.kind(), other.kind()) {
        (Undefined, _) | (_, Undefined) => Err(ErrorKind::UndefinedError.into()),
        (Number, Number) | (String, String) => Ok(one.cmp(other)),
        (one, other) => Err(refusal(format!("{one} and {other} have no order"))),
    }
}

/// Checks the size, and puts a variable into each product: the compiler works out `2 in [1] * 99999999` without fuel.
pub(super) fn prepare(template: &str) -> Result<String, Error> {
    if template.len() > BYTES_MAX {
        return Err(refusal(format!("it has more than {BYTES_MAX} bytes")));
    }
    let (mut tokens, mut blocks, mut depth) = (0, 0, 0_usize);
    let (mut source, mut copied, mut begins_argument) = (String::new(), 0, false);
    for token in machinery::tokenize(template, false, Default::default()) {
        let (token, span) = token?;
        match token {
            Token::Mul if !begins_argument => {
                let end = span.end_offset as usize;
                source.extend([&template[copied..end], ONE, "*"]);
                (tokens, copied) = (tokens + 2, end);
            }
            Token::BlockStart => (tokens, blocks) = (0, blocks + 1),
            Token::VariableStart => tokens = 0,
            Token::ParenOpen | Token::BracketOpen | Token::BraceOpen => (tokens, depth) = (tokens + 1, depth + 1),
            Token::ParenClose | Token::BracketClose | Token::BraceClose => depth = depth.saturating_sub(1),
            Token::Str(_) | Token::String(_) | Token::Int(_) | Token::Float(_) | Token::Comma | Token::Colon => {}
            _ => tokens += 1,
        }
        begins_argument = matches!(token, Token::ParenOpen | Token::Comma);
        if tokens.max(blocks) > TOKENS_MAX || depth > DEPTH_MAX {
            return Err(refusal("it has too many statements, or too long an expression"));
        }
    }
    Ok(source + &template[copied..])
}
