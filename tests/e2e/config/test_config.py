"""Invalid, empty, overlong and contradictory options. All errors are reported at once with option
and value, and the exit status is 78."""

import re

import pytest

from kit.readme import text_of
from kit.sidecar import GAVEL, Sidecar, run

GOOD = {"store": "redis://127.0.0.1:6379", "election": "a"}
LONG = "x" * 5000

# unit/config/test_options.c has the wrong values of all options, except for these.
RARE = {
    "store": ["http://x", "redis://", "redis://h:99999", "redis://h/x", "local:", "nonsense",
              "redis://" + LONG, "redlock:redis://a,redis://b", "redlock:redis://a,b,redis://c",
              "redlock:redis://a,redis://b,redis://a:6379"],
    "leader-label": ["leader", "role=" + "x" * 64, "x" * 64 + "=leader", "role=ä"],
    "tls-ca": ["/nonexistent/ca.pem"],
    "tls-cert": ["/nonexistent/cert.pem"],
    "tls-key": ["/nonexistent/key.pem"],
}
WRONG = {
    **{option: values[0] for option, values in RARE.items()},
    "election": "-a", "namespace": "-a", "identity": "a b", "ttl": "10", "margin": "10", "wait": "10", "mode": "fast",
    "on-renew-failure": "panic", "valid-for": "2", "drain": "never", "redis-wait-replicas": "-1", "token-floor": "-1",
    "require-app": "maybe", "app-timeout": "5", "app-check": "https://localhost/", "follow-pod": "maybe",
    "ask-timeout": "1s", "follow-port": "http",
    "members": "a b", "priority": "high", "preempt": "30", "spread": "2", "no-election": "maybe",
    "http-jobs": "maybe", "http-locks": "maybe",
    "address": "a b", "http": "4040", "health": "4041", "socket": "relative/path",
    "page-dir": "relative/path", "socket-mode": "999", "tls-verify": "off", "pg-lock": "row",
    "pg-pooler": "transaction", "pg-key": "x", "pg-schema": "x" * 64, "pg-token": "sequence:",
    "pg-synchronous": "maybe", "log-format": "xml", "log-level": "loud",
}


def config(values, env=None):
    args = [x for k, v in values.items() for x in (f"--{k}", v)]
    return run(GAVEL, "config", *args, env={"XDG_RUNTIME_DIR": "/tmp", **(env or {})})


def errors(done):
    assert done.returncode == 78, (done.returncode, done.stdout[-500:], done.stderr[-2000:])
    return done.stderr


def test_help_begins_with_an_example_and_the_main_options():
    _, example, _, *groups = run(GAVEL, "run", "--help").stdout.split("\n\n")
    program, command, *options = example.splitlines()[-1].split()
    assert (program, command) == ("gavel", "run") and run(GAVEL, "config", *options).returncode == 0
    names = {x.splitlines()[0]: re.findall(r"^  --([a-z-]+)", x, re.MULTILINE) for x in groups}
    assert next(iter(names.values())) == ["store", "election", "identity", "ttl", "mode"]
    assert names["Only for the store postgres:"] == [x for group in names.values() for x in group if x[:3] == "pg-"]


def test_the_short_help_agrees_with_the_full_one() -> None:
    short, full = run(GAVEL, "run", "-h").stdout, run(GAVEL, "run", "--help").stdout
    assert len(short.splitlines()) <= 13 and "/v1/leader" in short and "/v1/leader" in full
    assert run(GAVEL, "run", "--election", "a", "-h").stdout == short
    rows = re.findall(r"^  (--\S+ \w+) .*?(\(default: \w+|$)", short, re.MULTILINE)
    assert len(rows) == 6
    for option, default in rows:
        (entry,) = re.findall(rf"^  {option}\b.*(?:\n   .*)*", full, re.MULTILINE)
        assert default in " ".join(entry.split())


def test_all_options_are_covered():
    listed = set(re.findall(r"^  --([a-z-]+)", run(GAVEL, "run", "--help").stdout, re.MULTILINE))
    assert listed - {"help", "version"} == set(WRONG) | {
        "store-user", "store-password-file", "sentinel-user", "sentinel-password-file"}


@pytest.mark.parametrize("option", RARE)
def test_wrong_values(option):
    for value in RARE[option]:
        text = errors(config({**GOOD, option: value}))
        assert f"--{option}" in text, (value, text)
        if option == "store":
            assert "(hidden)" in text  # it may contain a password in a place where none belongs
        elif len(value) < 40 and value.isascii():
            assert value in text, (value, text)
        assert len(text) < 4000, "an overlong value was repeated in full"


@pytest.mark.parametrize("variable,values,shown", [
    ("REQUIRE_APP", ("True", "1", "yes", "ON"), "true"),
    ("REQUIRE_APP", ("False", "0", "No", "off"), "false"),
    ("LOG_LEVEL", ("WARN", "WARNING", "Warning"), "warn"),
    ("LOG_LEVEL", ("INFO", "Information"), "info"),
    ("HTTP", ("false", "False", "OFF"), "off"),
    ("PAGE_DIR", ("false", "no", "Off"), "off"),
    ("TTL", ('"15s"', " 15s", "15s\r"), "15s"),
    ("APP_CHECK", ("http://localhost/health?ready=1",), "http://localhost/health?ready=1"),
    ("ADDRESS", ("http://a/?site=1",), "http://a/?site=1"),
])
def test_values_as_platforms_write_them(variable, values, shown):
    for value in values:
        done = config(GOOD, {"GAVEL_" + variable: value})
        assert done.returncode == 0, done.stderr
        assert f" {shown}  (GAVEL_{variable})" in done.stdout, (value, done.stdout)


def test_files_saved_on_windows(folder):
    path = folder + "/url"
    for before, after in (("\ufeff", "\r\n"), ("", "\r\n\r\n"), (" ", "  ")):
        with open(path, "w", encoding="utf-8", newline="") as f:
            f.write(before + GOOD["store"] + after)
        done = config({"election": "a"}, {"GAVEL_STORE_FILE": path + "\r"})
        assert done.returncode == 0 and f"{GOOD['store']}/0  (GAVEL_STORE_FILE" in done.stdout, done
    with open(path, "w", encoding="utf-16") as f:
        f.write(GOOD["store"])
    assert "save it as UTF-8" in errors(config({"election": "a"}, {"GAVEL_STORE_FILE": path}))


def test_all_errors_at_once():
    """The TLS options are left out, because they are only checked with a valid store URL."""
    text = errors(config({k: v for k, v in WRONG.items() if not k.startswith("tls-")}))
    assert [k for k in WRONG if f"--{k}" not in text and not k.startswith("tls-")] == []


@pytest.mark.parametrize("values,keys", [
    ({"ttl": "10s", "margin": "500ms"}, ["margin"]),  # below ttl/10 in correctness
    ({"ttl": "10s", "margin": "9s"}, ["margin"]),
    ({"http": "localhost:4040", "health": "localhost:4040"}, ["http", "health"]),
    ({"http": "off", "health": "off", "socket": "off"}, ["http", "socket"]),
    ({"pg-lock": "session"}, ["pg-lock"]),  # not with Redis
    ({"store": "postgres://h/db", "election": "a,b", "pg-key": "7"}, ["pg-key"]),
    ({"store": "postgres://u@h/db", "store-user": "x"}, ["store-user"]),
    ({"store": "postgres://h"}, ["store"]),
])
def test_contradictions(values, keys):
    text = errors(config({**GOOD, **values}))
    for key in keys:
        assert f"--{key}" in text, text


def test_small_margin_is_accepted_in_efficiency():
    values = {**GOOD, "ttl": "10s", "margin": "500ms", "mode": "efficiency"}
    assert config(values).returncode == 0


def test_missing_options_are_reported_together():
    text = errors(config({}))
    assert "--store" in text and "--election" in text


def test_repeated_and_unknown_flags():
    text = run(GAVEL, "config", "--store", GOOD["store"], "--election", "a", "--ttl", "5s",
               "--ttl", "6s")
    assert text.returncode in (64, 78) and "--ttl" in text.stderr
    unknown = run(GAVEL, "config", "--store", GOOD["store"], "--election", "a", "--tll", "5s")
    assert unknown.returncode == 64 and "--tll" in unknown.stderr and "--ttl" in unknown.stderr


def test_several_elections():
    many = run(GAVEL, "config", "--store", GOOD["store"], "--election", "a", "--election", "b",
               env={"XDG_RUNTIME_DIR": "/tmp"})
    listed = config({"store": GOOD["store"]}, {"GAVEL_ELECTION": "a,b"})
    for done in (many, listed):
        assert done.returncode == 0 and re.search(r"\ba\b.*\bb\b", done.stdout), done.stdout
    assert "--election" in errors(run(GAVEL, "config", "--store", GOOD["store"], "--election",
                                      "a", "--election", "a"))


def test_secrets(folder):
    file = folder + "/password"
    with open(file, "w") as f:
        f.write("from-the-file\n")
    env = {"GAVEL_STORE_PASSWORD": "from-the-env"}
    shown = config(GOOD, env)
    assert shown.returncode == 0 and "from-the-env" not in shown.stdout + shown.stderr
    shown = config(GOOD, {"GAVEL_STORE_PASSWORD_FILE": file})
    assert shown.returncode == 0 and "from-the-file" not in shown.stdout + shown.stderr
    assert file in shown.stdout
    both = errors(config(GOOD, {**env, "GAVEL_STORE_PASSWORD_FILE": file}))
    assert "GAVEL_STORE_PASSWORD" in both and "GAVEL_STORE_PASSWORD_FILE" in both
    missing = errors(config(GOOD, {"GAVEL_STORE_PASSWORD_FILE": folder + "/none"}))
    assert folder + "/none" in missing
    url = config({**GOOD, "store": "redis://user:in-the-url@127.0.0.1:6379"})
    assert "in-the-url" not in url.stdout + url.stderr
    for name in ("GAVEL_STORE_PASSWORD_FILE", "GAVEL_APP_CHECK"):  # a secret in the wrong variable
        value = "in-its-place" if "FILE" in name else "http://u:in-its-place@localhost/"
        assert "in-its-place" not in errors(config(GOOD, {name: value}))
    flag = run(GAVEL, "config", "--store", GOOD["store"], "--election", "a", "--store-password",
               "on-the-line")
    assert flag.returncode in (64, 78) and "on-the-line" not in flag.stdout + flag.stderr


def test_origin_of_each_value_is_shown():
    shown = config({**GOOD, "ttl": "5s"}, {"GAVEL_MODE": "efficiency", "GAVEL_TTL": "7s"})
    assert shown.returncode == 0
    line = {m.group(1): m.group(0) for m in
            re.finditer(r"^(ttl|mode|drain|margin) .*$", shown.stdout, re.MULTILINE)}
    assert "5s" in line["ttl"] and "--ttl" in line["ttl"]
    assert "efficiency" in line["mode"] and "GAVEL_MODE" in line["mode"]
    assert "10s" in line["drain"] and "1s" in line["margin"]


def test_old_names_are_accepted():
    shown = run(GAVEL, "config", "--store", GOOD["store"], "--election", "a", "--id", "pod-7",
                "--election-namespace", "blue", env={"XDG_RUNTIME_DIR": "/tmp"})
    assert shown.returncode == 0 and "pod-7" in shown.stdout and "blue" in shown.stdout


def test_unknown_variables_cause_only_a_warning():
    done = config(GOOD, {"GAVEL_PORT": "tcp://10.0.0.1:80", "GAVEL_TLL": "5s"})
    assert done.returncode == 0
    assert "GAVEL_PORT" in done.stdout + done.stderr


def test_run_refuses_what_config_refuses():
    done = run(GAVEL, "run", "--store", "nonsense", "--election", "-a", "--ttl", "10")
    text = errors(done)
    assert "--store" in text and "--election" in text and "--ttl" in text


def test_identity_with_a_placeholder(folder, closing):
    """It shows in the log and in the status. Kubernetes' own syntax is an error, see above."""
    for identity in ("${POD_NAME}", "{{ .Node.Hostname }}", "%i"):
        a = closing(Sidecar(folder, f"local:{folder}/locks", identity))
        logged = [e["text"] for e in a.event("configuration")]
        assert len(logged) == 1 and f'"{identity}"' in logged[0], logged
        status = a.status()
        assert status["identity"] == identity.replace(" ", "")
        assert "identity-placeholder" in status["warnings"]
        a.stop()


def test_port_in_use(start):
    a = start("pod-a")
    done = run(GAVEL, "run", "--store", "redis://127.0.0.1:1", "--election", "a", "--http",
               f"127.0.0.1:{a.http_port}", "--health", "off", "--socket", "off")
    assert done.returncode == 1 and str(a.http_port) in done.stderr


def test_missing_runtime_directory():
    done = run(GAVEL, "config", "--store", GOOD["store"], "--election", "a",
               env={"RUNTIME_DIRECTORY": "relative"})
    assert done.returncode in (0, 78)
    if done.returncode == 78:
        assert "--socket" in done.stderr or "RUNTIME_DIRECTORY" in done.stderr


def test_redlock_errors_name_the_node_and_hide_secrets():
    url = "redlock:redis://u:hunter2@a,rediss://hunter3@b:7000/1,redis+unix://:hunter4@/run/r.sock"
    shown = config({"store": url, "election": "a"})
    assert shown.returncode == 0, shown.stderr
    assert "hunter" not in shown.stdout + shown.stderr
    for part in ("redlock:redis://u:***@a", "@b:7000/1", "/run/r.sock"):
        assert part in shown.stdout, shown.stdout
    wrong = config({"store": url.replace("7000", "70000"), "election": "a"})
    assert "redlock node 2" in errors(wrong) and "hunter" not in errors(wrong)
    few = config({"store": "redlock:redis://a,redis://b", "election": "a"})
    assert "at least 3 nodes" in errors(few)
    replicas = config({"store": url, "election": "a", "redis-wait-replicas": "1"})
    assert "--redis-wait-replicas" in errors(replicas)


def test_the_reference_has_the_programs_table() -> None:
    rows = [line for line in text_of("deploy/docs/reference/options.md").splitlines() if line.startswith("|")]
    assert rows == run(GAVEL, "config", "--table").stdout.splitlines(), "paste the output of gavel config --table"
