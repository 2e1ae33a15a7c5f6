"""What the fields of an entity are after a message, by Python's Jinja2 and the table in docs/things/profiles.md."""

import ast
import functools
import json
import re

import jinja2.sandbox

JINJA = jinja2.sandbox.ImmutableSandboxedEnvironment(extensions=["jinja2.ext.loopcontrols"])
JINJA.filters.update(to_json=json.dumps, regex_findall=lambda text, pattern: re.findall(pattern, str(text)))
JINJA.globals.update(zip=zip)
compiled = functools.cache(JINJA.from_string)

# The message says nothing about the field. `None` is a field without a value.
UNCHANGED = object()

NUMBERS = "position tilt speed brightness color_temp target_humidity current_humidity".split()


class Text(str):
    """What Jinja2 has written. A twin may have it with its type, or as JSON where this is Python."""

    def fits(self, value):
        try:
            return value == self or json.loads(value if isinstance(value, str) else json.dumps(value)) == ast.literal_eval(self)
        except (ValueError, SyntaxError):
            return False


def number(text):
    try:
        return float(text)
    except ValueError:
        return None


def member(name):
    def of(text):
        value = json.loads(text).get(name, UNCHANGED) if text.startswith("{") else text
        return None if value == "None" else value

    return of


def parts(component, options):
    """The end of each field's name, its topic, its template, and what reads the output of that."""
    topic, template = options.get("state_topic"), options.get("state_value_template", options.get("value_template"))
    on, off = (str(options.get(f"state_{word}", options.get(f"payload_{word}", word.upper()))) for word in ("on", "off"))
    if component == "lock":
        on, off = options.get("state_locked", "LOCKED"), options.get("state_unlocked", "UNLOCKED")
    flag = {on: True, off: False}.get
    if component == "light" and options.get("schema") == "json":
        yield "", topic, "{{ value_json.state }}", flag
        for name in ("brightness", "color_temp", "color", "effect"):
            yield f".{name}", topic, f"{{{{ value_json.{name} }}}}", number if name in NUMBERS else Text
    elif component in ("binary_sensor", "switch", "lock", "fan", "light", "siren"):
        yield "", topic, template, flag
    elif component == "event":
        yield ".event", topic, template, member("event_type")
    elif component == "update":
        yield "", topic, template, member("installed_version")
        yield ".latest", topic, template, member("latest_version")
    elif component == "number" or options.get("unit_of_measurement") or "state_class" in options:
        yield "", topic, template, number
    elif component not in ("button", "climate"):
        yield "", topic, template, Text
    # Every other topic that it reports in, so that one which the broker does not know is missed.
    for key, topic in options.items():
        if (found := re.fullmatch("(.+?)(_state|_status)?_topic", key)) and not re.search("^state_|^set_|command", key):
            templates = (options.get(f"{found[1]}{infix}_template") for infix in ("", "_state", "_status", "_value"))
            name = found[1].replace("percentage", "speed")
            yield f".{name}", topic, next(filter(None, templates), None), number if name in NUMBERS or "temperature" in name else Text


def value(template, read, message, choices):
    """The value of a field after a message."""
    try:
        text = compiled(template or "{{ value }}").render(value=json.dumps(message), value_json=message).strip()
    except jinja2.UndefinedError:
        return UNCHANGED
    except TypeError:
        return None
    if not text:
        return Text() if read is Text and "default(''" in template else UNCHANGED
    return None if text == "None" and not (text in choices and text in message.values()) else read(text)


def is_same(expected, got):
    if isinstance(expected, Text) and got is not None:
        return expected.fits(got)
    return expected == got and isinstance(expected, bool) == isinstance(got, bool)
