"""Sets up three servers from cloud-init.yaml, standing in for cloud-init and for systemd.

The installer and the unit's command really run. Of the unit's sandbox, only the user applies.
"""

import hashlib
import json
import re
import shutil
import sys
import time
from pathlib import Path

import yaml

from common import DEPLOY, attempt, passed, refused, run
from hosts import BRIDGE, TOOL, Host, answers, issue, issue_to, network, start, until

INSTALL = "/usr/local/sbin/mosaik-install"
LOCATION = "s3://backups/shop"
STORE = {
    "AWS_REGION": "us-east-1",
    "AWS_ACCESS_KEY_ID": "key",
    "AWS_SECRET_ACCESS_KEY": "se/cr+et",
}
ENDPOINT = f"http://{BRIDGE}:8333"


def serve_release() -> dict[str, str]:
    """Serves the tool, packed as .ci/archive does, and returns the settings for it."""
    Path("release/mosaik-test").mkdir(parents=True)
    shutil.copy(TOOL, "release/mosaik-test/mosaik")
    archive = Path("release/mosaik.tar.gz")
    run("tar", "-I", "gzip -1", "-cf", archive, "-C", "release", "mosaik-test")
    start("release", sys.executable, "-m", "http.server", "-b", BRIDGE, "-d", "release", "8000")
    until("the release is served", lambda: answers(f"http://{BRIDGE}:8000"))
    digest = hashlib.sha256(archive.read_bytes()).hexdigest()
    return {"URL": f"http://{BRIDGE}:8000/{archive.name}", "SHA256": digest}


def serve_bucket() -> None:
    keys = {"accessKey": STORE["AWS_ACCESS_KEY_ID"], "secretKey": STORE["AWS_SECRET_ACCESS_KEY"]}
    user = {"name": "shop", "credentials": [keys], "actions": ["Admin"]}
    Path("s3.json").write_text(json.dumps({"identities": [user]}))
    Path("s3").mkdir()
    options = ["-dir=s3", f"-ip={BRIDGE}", "-s3", "-s3.config=s3.json"]
    start("s3", "weed", "server", *options, "-master.volumeSizeLimitMB=16")
    signed = ["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", ":".join(keys.values())]
    create = ["curl", "--fail", *signed, "-X", "PUT", f"{ENDPOINT}/backups"]
    until("the bucket exists", lambda: attempt(*create).returncode == 0)


def write_files(host: Host, settings: dict[str, str], credentials: str = "CHANGE-ME") -> None:
    """Edits the user data as an operator would, and writes its files."""
    text = (DEPLOY / "cloud-init.yaml").read_text()
    for name, value in settings.items():
        text, edits = re.subn(rf"(?m)^( +{name}='?)CHANGE-ME", rf"\g<1>{value}", text)
        assert edits == 1, name
    indent = "\n      "
    text = text.replace(f"{indent}CHANGE-ME", indent + indent.join(credentials.splitlines()))
    additions = f"{indent}AWS_ENDPOINT_URL={ENDPOINT}{indent}OPTIONS=--backup-every=5s "
    text = text.replace(f"{indent}OPTIONS=", additions)
    config = yaml.safe_load(text)
    assert config["runcmd"] == [f"{INSTALL} && /usr/local/sbin/mosaik-complete-launch"]
    for entry in config["write_files"]:
        host.write(entry["path"], entry["content"], int(entry["permissions"], 8))


def install(host: Host) -> list[str]:
    # This makes systemctl enable the unit, but talk to no running systemd.
    return [*host.enter(variables={"SYSTEMD_OFFLINE": "1"}), INSTALL]


def assignments(text: str) -> dict[str, str]:
    return dict(re.findall(r"(?m)^(\w+)=(.*)$", text.replace("\\\n", " ")))


def service(host: Host, **overrides: str) -> list[str]:
    """Creates the unit's directories, and returns its command."""
    unit = assignments(host.file("/etc/systemd/system/mosaik.service").read_text())
    variables = assignments(unit["Environment"].replace(" ", "\n"))
    variables |= assignments(host.file(unit["EnvironmentFile"]).read_text()) | overrides
    for kind, parent in [("State", "/var/lib"), ("Runtime", "/run")]:
        options = ["-o", unit["User"], "-m", unit[f"{kind}DirectoryMode"]]
        run(*host.enter(), "install", "-d", *options, f"{parent}/{unit[f'{kind}Directory']}")
    words = host.enter(unit["User"], variables)
    for word in unit["ExecStart"].replace("%H", host.name).split():
        if re.fullmatch(r"\$\w+", word):
            words += variables[word[1:]].split()
        else:
            words.append(re.sub(r"\${(\w+)}", lambda match: variables[match[1]], word))
    return words


def mistakes(settings: dict[str, str], credentials: str) -> None:
    host = Host("mistaken")
    write_files(host, {})
    refused("placeholders", *install(host))
    write_files(host, settings)
    refused("server.creds", *install(host))
    write_files(host, settings | {"SHA256": "0" * 64}, credentials)
    refused("did NOT match", *install(host))
    assert not host.file("/etc/systemd/system/multi-user.target.wants/mosaik.service").is_symlink()
    passed("placeholders and a wrong checksum stop the installer")

    write_files(host, settings, credentials)
    run(*install(host))
    refused("backup location", *service(host, MOSAIK_BACKUP_TO=""))
    keyless = [word for word in service(host) if not word.startswith("MOSAIK_BACKUP_PUBLIC_KEY=")]
    refused("--backup-unencrypted", *keyless)
    for text, reason in [
        ("CHANGE-ME\n", "server.creds"),
        ("", "server.creds"),
        (issue("--server", "--report-only"), "--open"),
    ]:
        # Unlike `Host.write`, this keeps the group and the mode that the installer has set.
        host.file("/etc/mosaik/server.creds").write_text(text)
        refused(reason, *service(host))
    passed("the unit's command needs a backup location, its key, and enforced credentials")


def three_servers(settings: dict[str, str], credentials: str) -> None:
    hosts = [Host(name) for name in "abc"]
    for host in hosts:
        host.resolve("servers.test", hosts)
        write_files(host, settings, credentials)
        run(*install(host))
        assert host.file("/etc/systemd/system/multi-user.target.wants/mosaik.service").is_symlink()
        for secret in ["server.env", "server.creds"]:
            refused("Permission denied", *host.enter("65534"), "cat", f"/etc/mosaik/{secret}")
    servers = [start(host.name, *service(host)) for host in hosts]
    probes = [f"http://{host.address}:8080/readyz" for host in hosts]
    until("the servers are ready", lambda: answers(*probes))
    operator = hosts[0].enter("mosaik", {"MOSAIK_RUNTIME_DIR": "/run/mosaik"})
    assert "steady" in run(*operator, "mosaik", "keeper", "list")

    issue_to("admin.creds", "--admin", "alice")
    client = ["-n", "shop", "--preset=lan", f"--peer={hosts[1].address}:4433"]
    admin = [*client, "--credentials=admin.creds"]
    run(TOOL, "map", "set", *admin, "prices", "tea", "250")
    stranger = [*client, "--open", "--role=client", "--timeout=5s"]
    refused("credentials", TOOL, "map", "get", *stranger, "prices", "tea")
    store = [f"{name}={value}" for name, value in STORE.items()]
    backups = ["env", *store, f"AWS_ENDPOINT_URL={ENDPOINT}", str(TOOL), "backup", "list", LOCATION]
    earlier = run(*backups, "--json")
    until("there is a new backup", lambda: run(*backups, "--json") != earlier)
    passed("three servers are ready, serve only clients with credentials, and make a backup")

    # With a spare, stopping includes the hand-over.
    spare = Host("d")
    spare.resolve("servers.test", hosts)
    write_files(spare, settings, credentials)
    run(*install(spare))
    start(spare.name, *service(spare))
    until("the spare is ready", lambda: answers(f"http://{spare.address}:8080/readyz"))
    limit = int(assignments((DEPLOY / "mosaik.service").read_text())["TimeoutStopSec"])
    began = time.monotonic()
    servers[2].terminate()
    assert servers[2].wait(limit) == 0
    seconds = time.monotonic() - began
    assert run(TOOL, "map", "get", *admin, "prices", "tea").strip() == "250"
    passed(f"a fourth server joins, and another stops in {seconds:.1f} s")


if __name__ == "__main__":
    with network():
        edits = STORE | {"MOSAIK_PEERS": "servers.test:4433", "MOSAIK_BACKUP_TO": LOCATION}
        edits["MOSAIK_BACKUP_PUBLIC_KEY"] = run(TOOL, "backup", "keygen", "backup.key").strip()
        edits |= serve_release()
        serve_bucket()
        mistakes(edits, issue("--server"))
        three_servers(edits, issue("--server"))
