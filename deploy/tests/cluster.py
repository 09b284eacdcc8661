"""Gives the chart and kubernetes.yaml to a real API server and its controllers, and scales both.

There is no kubelet. `Node` stands in for it: it runs the pods' commands and `kubectl exec`, but
reports no status, so the controllers never see a ready pod.
"""

import base64
import json
import os
import re
import shlex
import shutil
import subprocess
from pathlib import Path
from string import Template
from typing import Any

from common import CHART, DEPLOY, attempt, passed, queries, refused, run, variables
from hosts import BRIDGE, SCRATCH, TOOL, Host, answers, issue, issue_to, network, start, until

#: The image's user.
USER = "65532"
PROMETHEUS = "http://127.0.0.1:9090"


def control_plane() -> None:
    certificate = ["-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=test"]
    names = "subjectAltName=IP:127.0.0.1,DNS:shop-gateway"
    run("openssl", "req", *certificate, "-addext", names, "-keyout", "tls.key", "-out", "tls.crt")
    Path("tokens.csv").write_text("token,admin,admin,system:masters\n")
    start("etcd", "etcd", "--data-dir=etcd")
    start(
        "kube-apiserver",
        "kube-apiserver",
        "--etcd-servers=http://127.0.0.1:2379",
        "--bind-address=127.0.0.1",
        f"--advertise-address={BRIDGE}",
        "--service-cluster-ip-range=10.78.0.0/24",
        "--tls-cert-file=tls.crt",
        "--tls-private-key-file=tls.key",
        "--token-auth-file=tokens.csv",
        "--service-account-issuer=test",
        "--service-account-key-file=tls.key",
        "--service-account-signing-key-file=tls.key",
    )
    server = ["--server=https://127.0.0.1:6443", "--certificate-authority=tls.crt"]
    run("kubectl", "config", "set-cluster", "test", *server)
    run("kubectl", "config", "set-credentials", "admin", "--token=token")
    run("kubectl", "config", "set-context", "test", "--cluster=test", "--user=admin")
    run("kubectl", "config", "use-context", "test")
    until("the API server runs", lambda: attempt("kubectl", "get", "--raw=/readyz").returncode == 0)
    options = ["--kubeconfig=.kube/config", "--leader-elect=false", "--secure-port=0"]
    start("controllers", "kube-controller-manager", *options)


def get(*what: str) -> Any:
    return json.loads(run("kubectl", "get", *what, "--output=json"))


def create_secret(name: str, key: str, value: str) -> None:
    run("kubectl", "create", "secret", "generic", name, f"--from-literal={key}={value}")


def read_secret(name: str) -> dict[str, str]:
    data = get("secret", name)["data"]
    return {key: base64.b64decode(value).decode() for key, value in data.items()}


class Node:
    """Runs the pods of a new Kubernetes namespace, which becomes kubectl's default."""

    def __init__(self, namespace: str) -> None:
        run("kubectl", "create", "namespace", namespace)
        level = "pod-security.kubernetes.io/enforce=restricted"
        run("kubectl", "label", "namespace", namespace, level)
        run("kubectl", "config", "set-context", "test", f"--namespace={namespace}")
        create_secret("server-credentials", "creds", issue("--server"))
        create_secret("server-backup", "MOSAIK_BACKUP_TO", "/backups/shop")
        self.backups = SCRATCH / namespace
        run("install", "-d", "-o", USER, self.backups / "shop")
        self.hosts: dict[str, Host] = {}
        self.processes: dict[str, subprocess.Popen[bytes]] = {}

    def run_pods(self, selector: str, count: int) -> list[Host]:
        """Waits for that many pods, starts the new ones, and waits until their probes pass."""
        until(f"{count} pods exist", lambda: len(get("pods", "-l", selector)["items"]) == count)
        pods = {pod["metadata"]["name"]: pod for pod in get("pods", "-l", selector)["items"]}
        new = {name: Host(name) for name in pods if name not in self.hosts}
        self.hosts |= new
        (service,) = (i for i in get("services")["items"] if i["spec"]["clusterIP"] == "None")
        labels = ",".join(f"{key}={value}" for key, value in service["spec"]["selector"].items())
        seeds = [self.hosts[pod["metadata"]["name"]] for pod in get("pods", "-l", labels)["items"]]
        probes = []
        for name, host in new.items():
            host.resolve(service["metadata"]["name"], seeds)
            spec = pods[name]["spec"]
            self.start(host, spec)
            (container,) = spec["containers"]
            ports = {port["name"]: port["containerPort"] for port in container["ports"]}
            for probe in ["startupProbe", "livenessProbe", "readinessProbe"]:
                request = container[probe]["httpGet"]
                probes.append(f"http://{host.address}:{ports[request['port']]}{request['path']}")
        until("the probes pass", lambda: answers(*probes))
        return [self.hosts[name] for name in pods]

    def start(self, host: Host, spec: Any) -> None:
        (container,) = spec["containers"]
        volumes = {volume["name"]: volume for volume in spec["volumes"]}
        for mount in container["volumeMounts"]:
            path, volume = mount["mountPath"], volumes[mount["name"]]
            host.file(path).mkdir(exist_ok=True)
            run("mount", "-t", "tmpfs", "-o", f"uid={USER},mode=755", "tmpfs", host.file(path))
            if "secret" in volume:
                for key, value in read_secret(volume["secret"]["secretName"]).items():
                    host.write(f"{path}/{key}", value, volume["secret"]["defaultMode"])
            if mount.get("readOnly"):
                run("mount", "-o", "remount,bind,ro", host.file(path))
        host.file("/backups").mkdir(exist_ok=True)
        run("mount", "--bind", self.backups, host.file("/backups"))
        host.write("/usr/local/bin/mosaik", "")
        run("mount", "--bind", TOOL, host.file("/usr/local/bin/mosaik"))
        run("mount", "-o", "remount,bind,ro", host.root)

        # The image sets the preset.
        environment = {"MOSAIK_PRESET": "lan"}
        for source in container.get("envFrom", []):
            environment |= read_secret(source["secretRef"]["name"])
        # A label that a pod lacks becomes an empty variable.
        fields = {"metadata.name": host.name, "metadata.labels['topology.kubernetes.io/zone']": ""}
        for variable in container["env"]:
            source = variable.get("valueFrom")
            value = fields[source["fieldRef"]["fieldPath"]] if source else variable["value"]
            environment[variable["name"]] = value
        enter = host.enter(USER, environment)
        arguments = [word.replace("$(POD)", environment["POD"]) for word in container["args"]]
        self.processes[host.name] = start(host.name, *enter, "mosaik", *arguments)
        Path(f"exec-{host.name}").write_text(f'exec {shlex.join(enter)} "$@"\n')

    def stop(self, name: str) -> None:
        process = self.processes.pop(name)
        process.terminate()
        assert process.wait(30) == 0, name
        del self.hosts[name]


def intercept_exec() -> None:
    """Makes `kubectl exec POD -- COMMAND` run in the pod's host. All else reaches the real one."""
    script = Path("bin/kubectl")
    script.parent.mkdir()
    script.write_text(f"""#!/bin/sh
[ "$1" = exec ] || exec {shlex.quote(str(shutil.which("kubectl")))} "$@"
pod=$2
shift 3
exec sh "exec-$pod" "$@"
""")
    script.chmod(0o755)
    os.environ["PATH"] = f"{script.parent.resolve()}:{os.environ['PATH']}"


def mosaik(pod: str, command: str) -> str:
    return run("kubectl", "exec", pod, "--", "mosaik", *command.split())


def shrink(node: Node, name: str, *arguments: str) -> None:
    # Until then, the new servers are spares, which `mosaik keeper retire` does not accept.
    servers = f"{name}-0", "keeper list"
    until("data spreads", lambda: len(re.findall("(?m)^holder ", mosaik(*servers))) == 2)
    run("./scale", "3", *arguments)
    claims = [claim["metadata"]["name"] for claim in get("persistentvolumeclaims")["items"]]
    assert claims == [f"data-{name}-{number}" for number in range(3)], claims
    for pod in [f"{name}-3", f"{name}-4"]:
        refused("NotFound", "kubectl", "get", "pod", pod)
        node.stop(pod)
    assert mosaik(f"{name}-0", "map get -n shop prices tea").strip() == "250"


def manifest() -> None:
    node = Node("manifest")
    run("kubectl", "apply", "--validate=strict", "--filename", "kubernetes.yaml")
    node.run_pods("app=mosaik-server", 3)
    until("the worker is admitted", lambda: get("pods", "-l", "app=mosaik-worker")["items"])
    mosaik("server-0", "map set -n shop prices tea 250")
    run("./scale", "5")
    run("kubectl", "apply", "--filename", "kubernetes.yaml")
    node.run_pods("app=mosaik-server", 5)
    shrink(node, "server")
    for name in list(node.hosts):
        node.stop(name)
    passed("kubernetes.yaml's servers become ready, grow and shrink")


def chart() -> None:
    node = Node("chart")
    servers, gateways = (f"app.kubernetes.io/component={name}" for name in ["server", "gateway"])
    upgrade = ["helm", "upgrade", "shop", str(CHART), "--reuse-values"]
    run("helm", "install", "shop", CHART, "--set=network=shop")
    node.run_pods(servers, 3)
    mosaik("shop-server-0", "map set -n shop prices tea 250")
    budget = ["poddisruptionbudget", "shop-servers"]
    until("the budget counts the servers", lambda: get(*budget)["status"]["expectedPods"] == 3)
    passed("the chart installs, and its servers become ready")

    create_secret("gateway-credentials", "creds", issue("--service", "gateway"))
    run("kubectl", "create", "secret", "tls", "tls", "--cert=tls.crt", "--key=tls.key")
    run(*upgrade, "--set=gateways.count=1,gateways.tlsSecret=tls")
    (gateway,) = node.run_pods(gateways, 1)
    issue_to("admin.creds", "--admin", "alice")
    token = run(TOOL, "credentials", "token", "admin.creds").strip()
    route = f"shop-gateway:443:{gateway.address}:8081"
    prices = "https://shop-gateway/maps/prices"
    curl = ["curl", "--fail", "--cacert", "tls.crt", "--connect-to", route]
    assert run(*curl, "--oauth2-bearer", token, f"{prices}/entries/tea").strip() == "250"
    refused("401", *curl, f"{prices}/entries/tea")
    # The gauge of streams appears with the first one.
    start("events", *curl, "--oauth2-bearer", token, f"{prices}/events")
    passed("an upgrade adds a gateway, which serves HTTPS only to callers with a token")

    refused("deploy/scale 5 shop-server", *upgrade, "--set=servers.count=5")
    run("./scale", "5", "shop-server")
    node.run_pods(servers, 5)
    refused("there are 5 servers", *upgrade)
    run(*upgrade, "--set=servers.count=5")
    shrink(node, "shop-server", "shop-server")
    run(*upgrade, "--set=servers.count=3")
    passed("deploy/scale changes the number of servers, and an upgrade does not")

    panels(node)

    run(*upgrade, "--set=image=localhost/mosaik:next")
    image = ["kubectl", "get", "pod", "--output=jsonpath={.spec.containers[0].image}"]
    until("a pod is replaced", lambda: attempt(*image, "shop-server-2").stdout.endswith(":next"))
    assert not run(*image, "shop-server-1").endswith(":next")
    run("helm", "uninstall", "shop")
    assert len(get("persistentvolumeclaims")["items"]) == 3
    passed("a new image replaces only one server at first, and uninstalling keeps the volumes")


def series(query: str) -> list[Any]:
    done = attempt("curl", f"{PROMETHEUS}/api/v1/query", "--data-urlencode", f"query={query}")
    return [] if done.returncode else list(json.loads(done.stdout)["data"]["result"])


def panels(node: Node) -> None:
    targets = [f"{host.address}:9464" for host in node.hosts.values()]
    job = {"job_name": "mosaik", "scrape_interval": "1s", "static_configs": [{"targets": targets}]}
    Path("prometheus.yml").write_text(json.dumps({"scrape_configs": [job]}))
    start("prometheus", "prometheus", "--web.listen-address=127.0.0.1:9090")
    mosaik("shop-server-0", "topic pub -n shop orders tea")
    mosaik("shop-server-0", "topic reset -n shop orders --group billing --to first")
    # This causes a problem, because no server has the tag.
    mosaik("shop-server-0", "cluster place -n shop prices --tag ssd")

    def all_have_data() -> bool:
        values: dict[str, str] = {}

        def ask(query: str) -> list[Any]:
            return series(Template(query).substitute(values))

        for label, query in variables():
            values[label] = "|".join({found["metric"][label] for found in ask(query)})
        empty = [q for q, _ in queries() if all(found["value"][1] == "NaN" for found in ask(q))]
        Path("queries-without-data.log").write_text("\n".join(empty))
        return not empty

    until("every query has data", all_have_data)
    passed("every panel of the dashboard has data in Prometheus")


if __name__ == "__main__":
    with network():
        control_plane()
        intercept_exec()
        # The script edits the manifest beside it.
        for file in ["scale", "kubernetes.yaml"]:
            shutil.copy(DEPLOY / file, file)
        manifest()
        chart()
