"""Checks the files in deploy/ without running a node."""

import json
import os
import re
import shutil
import sys
import tempfile
from pathlib import Path
from typing import Any

import yaml

from common import CHART, DEPLOY, attempt, passed, queries, refused, run, variables

TEMPLATE: list[str | Path] = ["helm", "template", "shop", CHART, "--set=network=shop"]


def cloud_init() -> None:
    file = DEPLOY / "cloud-init.yaml"
    validator = [f"PYTHONPATH={os.environ['CLOUD_INIT']}", sys.executable, "-m"]
    output = run("env", *validator, "cloudinit.cmd.main", "schema", "--config-file", file)
    assert "Valid" in output, output

    files = {entry["path"]: entry for entry in yaml.safe_load(file.read_text())["write_files"]}
    copy = files["/etc/systemd/system/mosaik.service"]["content"]
    assert copy == (DEPLOY / "mosaik.service").read_text(), f"copy mosaik.service into {file}"
    for path, entry in files.items():
        assert not path.startswith("/etc/mosaik/") or entry["permissions"] == "0600", path
    for name in ["install", "complete-launch"]:
        run("shellcheck", "-", stdin=files[f"/usr/local/sbin/mosaik-{name}"]["content"])
    passed("cloud-init.yaml")


def stand_in(path: Path, script: str) -> None:
    path.write_text(f"#!/bin/sh\n{script}\n")
    path.chmod(0o755)


def launch_hook(scratch: Path) -> None:
    entries = yaml.safe_load((DEPLOY / "cloud-init.yaml").read_text())["write_files"]
    files = {Path(entry["path"]).name: entry["content"] for entry in entries}
    script = files["mosaik-complete-launch"].replace("/etc/mosaik", str(scratch))
    calls = scratch / "calls"
    # The server is ready after two heartbeats, and each kind of call fails the first time.
    stand_in(scratch / "curl", f'[ "$(wc -l <{calls})" -ge 2 ]')
    stand_in(scratch / "aws", f'echo "$*" >>{calls}; [ "$(grep -c -- "$2" {calls})" -gt 1 ]')
    stand_in(scratch / "cloud-init", "echo i-1")
    stand_in(scratch / "sleep", "")
    names = "--auto-scaling-group-name shop --lifecycle-hook-name ready --instance-id i-1"
    beat = f"autoscaling record-lifecycle-action-heartbeat {names}"
    done = f"autoscaling complete-lifecycle-action --lifecycle-action-result CONTINUE {names}"
    for settings, expected in {"": [], "GROUP=shop HOOK=ready": [beat, beat, done, done]}.items():
        calls.write_text("")
        (scratch / "launch.env").write_text(files["launch.env"] + settings)
        run("env", f"PATH={scratch}:{os.environ['PATH']}", "sh", stdin=script)
        assert calls.read_text().splitlines() == expected, calls.read_text()
    passed("a launch completes only once the server is ready")


def scale(scratch: Path) -> None:
    for name in ["scale", "kubernetes.yaml"]:
        shutil.copy(DEPLOY / name, scratch)
    stand_in(scratch / "kubectl", '[ "$1" != get ] || echo 5')
    for arguments, count in [(["6"], 6), (["4"], 4), (["7", "shop-server"], 4)]:
        run("env", f"PATH={scratch}:{os.environ['PATH']}", scratch / "scale", *arguments)
        expected = (DEPLOY / "kubernetes.yaml").read_text()
        expected = expected.replace("replicas: 3", f"replicas: {count}")
        assert (scratch / "kubernetes.yaml").read_text() == expected, arguments
    passed("deploy/scale keeps the manifest's number of servers current")


def unit(scratch: Path) -> None:
    # The validator wants the program to exist.
    file = scratch / "mosaik.service"
    text = (DEPLOY / file.name).read_text()
    file.write_text(text.replace("=/usr/local/bin/mosaik ", "=/bin/true "))
    done = attempt("systemd-analyze", "verify", file)
    # A misspelled setting is only a warning.
    assert done.returncode == 0, done.stderr
    assert file.name not in done.stderr, done.stderr
    run("systemd-analyze", "security", "--offline=true", "--threshold=20", file)
    passed("mosaik.service")


def chart() -> None:
    for values, options in {
        "gateways.count=0": [],
        "gateways.count=2,gateways.tlsSecret=tls": ["--http-cert", "--http-key"],
        "gateways.count=2,gateways.plainHttp=true": ["--http-plain"],
    }.items():
        run("helm", "lint", "--strict", CHART, f"--set=network=shop,{values}")
        assert re.findall(r"--http-\w+", run(*TEMPLATE, f"--set={values}")) == options, values
    refused("network", "helm", "template", "shop", CHART)
    refused("at most 45", "helm", "template", "s" * 46, CHART, "--set=network=shop")
    for values, reason in {
        "servers.count=2": "count",
        "servers.cuont=4": "cuont",
        "servers.copies=5": "at least servers.copies",
        "servers.credentialsSecret=": "credentialsSecret",
        "servers.backupSecret=null": "backupSecret",
        "servers.storage=16GB": "storage",
        "gateways.count=1,gateways.credentialsSecret=server-credentials": "must differ",
        "gateways.count=1": "unencrypted",
        "gateways.count=1,gateways.tlsSecret=tls,gateways.plainHttp=true": "only one of",
    }.items():
        refused(reason, *TEMPLATE, f"--set={values}")

    about = yaml.safe_load((CHART / "Chart.yaml").read_text())
    # The image is that of kubernetes.yaml, whose tag a test of xtask keeps current.
    tag = yaml.safe_load((CHART / "values.yaml").read_text())["image"].rpartition(":")[2]
    assert about["version"] == about["appVersion"] == tag, about
    passed("the chart")


def placement() -> None:
    values = [
        "gateways.count=1,gateways.plainHttp=true,imagePullSecrets[0].name=registry",
        "servers.nodeSelector.pool=data,gateways.tolerations[0].key=edge",
        "servers.accountAnnotations.role=backups",
    ]
    rendered = yaml.safe_load_all(run(*TEMPLATE, f"--set={','.join(values)}"))
    kinds = {item["kind"]: item for item in rendered}
    account = kinds["ServiceAccount"]["metadata"]
    assert account["annotations"] == {"role": "backups"}, account
    keys = ["imagePullSecrets", "serviceAccountName", "nodeSelector", "tolerations"]
    for kind, expected in {
        "StatefulSet": [[{"name": "registry"}], account["name"], {"pool": "data"}, None],
        "Deployment": [[{"name": "registry"}], None, None, [{"key": "edge"}]],
    }.items():
        pod = kinds[kind]["spec"]["template"]["spec"]
        assert [pod.get(key) for key in keys] == expected, pod
    passed("the chart places each component by itself, and only servers have the account")


def servers(manifest: str) -> dict[str, Any]:
    """Returns what a manifest says about the servers, without their names and labels."""
    kinds = {item["kind"]: item.get("spec") for item in yaml.safe_load_all(manifest)}
    pod = kinds["StatefulSet"].pop("template")["spec"]
    (apart,) = pod["affinity"]["podAntiAffinity"]["preferredDuringSchedulingIgnoredDuringExecution"]
    for constraint in [*pod["topologySpreadConstraints"], apart["podAffinityTerm"]]:
        del constraint["labelSelector"]
    (container,) = pod.pop("containers")
    container["env"] = [item for item in container["env"] if item["name"] != "MOSAIK_PEERS"]
    parts = {"pod": pod, "container": container}
    parts |= {kind: kinds[kind] for kind in ["Service", "StatefulSet", "PodDisruptionBudget"]}
    return {
        f"{part}.{key}": value
        for part, settings in parts.items()
        for key, value in settings.items()
        if key not in ["selector", "serviceName", "serviceAccountName"]
    }


def chart_and_manifest() -> None:
    rendered = servers(run(*TEMPLATE))
    for key, value in servers((DEPLOY / "kubernetes.yaml").read_text()).items():
        assert rendered.get(key) == value, f"{key}: {rendered.get(key)} is not {value}"
    passed("the chart's servers have every setting of kubernetes.yaml's")


def documented_labels() -> dict[str, set[str]]:
    """Returns the labels of each series in docs/metrics.md, once Prometheus has stored it."""
    found = {}
    text = (DEPLOY.parent / "docs/metrics.md").read_text()
    for name, kind, cell in re.findall(r"^\| `(mosaik_\w+)` \| (\w+) \|(.*?)\|", text, re.M):
        labels = {"instance", *re.findall(r"`(\w+)`", cell)}
        if not name.startswith(("mosaik_http_", "mosaik_relay_")):
            labels.add("network")
        found[name] = labels
        if kind == "summary":
            found |= {name: labels | {"quantile"}, f"{name}_sum": labels, f"{name}_count": labels}
    return found


def grafana(scratch: Path) -> None:
    checked = queries() + [(f"count by ({label}) ({query})", "") for label, query in variables()]
    rules = [{"record": f"query:{at}", "expr": query} for at, (query, _) in enumerate(checked)]
    file = scratch / "rules.json"
    file.write_text(json.dumps({"groups": [{"name": "dashboard", "rules": rules}]}))
    run("promtool", "check", "rules", file)

    documented = documented_labels()
    for query, legend in checked:
        names = re.findall(r"mosaik_\w+", query)
        assert names, f"{query} has no metric of ours"
        kept = set(re.findall(r"\w+", " ".join(re.findall(r"by \((.*?)\)", query))))
        shown = set(re.findall(r"{{(\w+)}}", legend))
        assert not kept or shown <= kept, f"{query} drops a label of its legend"
        used = kept | shown | set(re.findall(r'(\w+)(?:=~?|![=~])"', query))
        for name in names:
            assert name in documented, f"{name} is not in docs/metrics.md"
            assert used <= documented[name], f"{name} has no label {used - documented[name]}"
    passed(f"the dashboard's {len(checked)} queries")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as directory:
        cloud_init()
        launch_hook(Path(directory))
        scale(Path(directory))
        unit(Path(directory))
        chart()
        placement()
        chart_and_manifest()
        grafana(Path(directory))
