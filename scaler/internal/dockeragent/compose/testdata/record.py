#!/usr/bin/env python3
"""Records what the engine shows while a real Compose deploys, for the tests of this package.

Usage: COMPOSE=PROGRAM integration/compose/engine.sh record.py VERSION [SCENARIO...]

It writes VERSION/SCENARIO.jsonl beside itself. A line is the end of a named step, or an event with the inspection that
followed it. Fields are left out, but never changed. What is constant appears only in a container's first line.
"""
import concurrent.futures, http.client, json, os, pathlib, socket, subprocess, sys, tempfile, threading, time

ACTIONS = {"create", "start", "kill", "die", "rename", "destroy", "health_status", "extract-to-dir"}
FUNCTION = {"SlimFaas/Function": "true"}
COMPLETED = {"condition": "service_completed_successfully"}


def request(method, path, body=None):
    connection = http.client.HTTPConnection("engine")
    connection.sock = socket.socket(socket.AF_UNIX)
    connection.sock.connect(os.environ["DOCKER_HOST"].removeprefix("unix://"))
    connection.request(method, path, body and json.dumps(body), {"Content-Type": "application/json"})
    return connection.getresponse()


def inspect(container):
    response = request("GET", f"/containers/{container}/json")
    return json.load(response) if response.status == 200 else None


def pick(source, names):
    return {name: source[name] for name in names.split() if source.get(name)}


def trim(container, is_first):
    kept = pick(container, "Name RestartCount")
    kept["State"] = pick(container["State"], "Status ExitCode Error StartedAt FinishedAt")
    if health := container["State"].get("Health"):
        kept["State"]["Health"] = pick(health, "Status")
    if is_first:
        kept |= pick(container, "Id Created Path Args Image ImageManifestDescriptor")
        kept["Config"] = pick(container["Config"], "Hostname Image Env AttachStdout StopSignal StopTimeout")
        kept["HostConfig"] = pick(container["HostConfig"], "AutoRemove NetworkMode VolumesFrom")
    return kept


def service(script="exec sleep 999", **fields):
    return {"image": "shell:1", "command": ["sh", "-c", script], "volumes": ["/usr:/usr:ro"], "network_mode": "none",
            "environment": {"V": "${V}", "CODE": "${CODE:-0}"}, "stop_grace_period": "1s", **fields}


class Project:
    def __init__(self, name, directory):
        self.name, self.directory, self.lines, self.file = name, pathlib.Path(directory), [], {}
        threading.Thread(target=self.follow, args=[request("GET", "/events")], daemon=True).start()

    def follow(self, events):
        seen = set()
        for event in map(json.loads, events):
            container, attributes = event["Actor"]["ID"], event["Actor"]["Attributes"]
            is_ours = event["Type"] == "container" and attributes.get("com.docker.compose.project") == self.name
            if not is_ours or event["Action"].split(":")[0] not in ACTIONS:
                continue
            line = pick(event, "Action timeNano")
            line["Actor"] = {"ID": container, "Attributes": pick(attributes, "signal exitCode")}
            if found := inspect(container):
                line["Inspection"] = trim(found, container not in seen)
                if container not in seen:
                    line["Labels"] = found["Config"]["Labels"]
                    assert line["Labels"].items() <= attributes.items(), "an event has its container's labels"
            seen.add(container)
            self.lines.append(line)

    def step(self, name, command, fails=False):
        (self.directory / "docker-compose.yml").write_text(json.dumps(self.file))
        result = subprocess.run(command, shell=True, cwd=self.directory, text=True, capture_output=True, input="",
                                env={**os.environ, "COMPOSE_PROJECT_NAME": self.name})
        assert bool(result.returncode) == fails, f"{self.name}: {command}: {result.stderr}"
        time.sleep(1)  # for its last events
        self.lines.append({"Step": name, "Command": command, "timeNano": time.time_ns()})

    def copy_as_updater(self, updated="web", dependents=()):
        """Replaces containers as Watchtower does, with the same name and configuration. Dependents keep their image."""
        for name in [updated, *dependents]:
            old = inspect(f"{self.name}-{name}-1") or inspect(f"{self.name}_{name}_1")
            image = "shell:2" if name == updated else "shell:1"
            request("DELETE", f"/containers/{old['Id']}?force=1")
            request("POST", f"/containers/create?name={old['Name']}",
                    {**old["Config"], "Image": image, "HostConfig": old["HostConfig"]})
        self.step("updater", "true")


def migration(p):
    migrate = service("sleep 1; exit $$CODE", depends_on={"db": {"condition": "service_healthy"}})
    p.file["services"] = {
        "db": service(labels=FUNCTION, environment={}, healthcheck={"test": ["CMD", "true"], "interval": "3s"}),
        "migrate": migrate,
        "web": service(labels=FUNCTION, depends_on={"migrate": COMPLETED}),
    }
    p.step("first up", "V=1 $COMPOSE up -d")
    p.step("stop", "V=1 $COMPOSE stop web")
    p.step("second up", "V=2 $COMPOSE up -d")
    p.step("failed up", "V=3 CODE=1 $COMPOSE up -d", fails=True)
    p.step("run of another command", "V=3 $COMPOSE run -T --rm migrate sleep 1")
    p.step("run after failure", "V=3 $COMPOSE run -T --rm migrate")
    if sys.argv[1].startswith("1."):
        return
    p.step("no-start", "V=4 $COMPOSE up --no-start")
    p.step("failed run", "V=4 CODE=1 $COMPOSE run -T --rm migrate", fails=True)
    p.step("run", "V=4 $COMPOSE run -T --rm migrate")
    p.step("run before no-start", "V=5 $COMPOSE run -T --rm migrate && V=5 $COMPOSE up --no-start")
    p.step("next no-start", "V=6 $COMPOSE up --no-start")
    p.step("prune", "V=6 $COMPOSE rm -f migrate")
    migrate["restart"] = "on-failure:2"
    p.step("retries", "V=7 CODE=1 $COMPOSE up -d", fails=True)
    p.step("prune after failure", "V=7 $COMPOSE rm -f migrate")
    p.step("last no-start", "V=8 $COMPOSE up --no-start")
    p.copy_as_updater()
    migrate["labels"] = {"SlimFaas/Job": "true"}
    p.step("job template", "V=9 $COMPOSE up --no-start")


def dependents(p):
    p.file["services"] = {
        "db": service(labels=FUNCTION),
        "migrate": service("sleep 1", depends_on=["db"]),
        "web": service(labels=FUNCTION, depends_on={"migrate": COMPLETED}),
    }
    p.step("first up", "V=1 $COMPOSE up -d && V=1 $COMPOSE stop")
    p.copy_as_updater("db", ["migrate", "web"])
    p.step("no-start", "V=2 $COMPOSE up --no-start")


def start_step(p, field):
    """Deploys web with and then without a field that only Compose's own start applies."""
    p.step("first up", "V=1 $COMPOSE up -d")
    p.step("second up", "V=2 $COMPOSE up -d")
    p.step("scale", "V=2 $COMPOSE up -d --scale web=2")
    p.step("down", "V=2 $COMPOSE down")
    p.step("no-start", "V=3 $COMPOSE up --no-start")
    p.step("copy", f"docker cp docker-compose.yml {p.name}-web-1:/login")
    p.copy_as_updater()
    p.step("updater's start", f"docker start {p.name}-web-1")
    p.step("next no-start", "V=4 $COMPOSE up --no-start")
    if field == "pre_start":
        p.step("failed up", "V=5 CODE=1 $COMPOSE up -d", fails=True)
    del p.file["services"]["web"][field]
    p.step("plain up", "V=6 $COMPOSE up -d")
    p.step("late copy", f"docker cp docker-compose.yml {p.name}-web-1:/login")
    p.step("plain no-start", "V=7 $COMPOSE up --no-start")


def config(p):
    p.file = {"services": {"web": service(labels=FUNCTION, configs=["login"])}, "configs": {"login": {"content": "x"}}}
    start_step(p, "configs")


def hook(p):
    command = ["sh", "-c", "sleep 1; exit $$CODE"]
    p.file["services"] = {"web": service(labels=FUNCTION, pre_start=[{"command": command}])}
    start_step(p, "pre_start")


def orphan(p):
    (p.directory / "Dockerfile").write_text("FROM shell:1\nCOPY Dockerfile /\n")
    p.file["services"] = {
        "web": service(labels=FUNCTION, image="built", build="."),
        "worker": service(stop_grace_period="30s"),
    }
    p.step("no-start", "V=1 $COMPOSE up --no-start")
    p.step("new service", "V=1 $COMPOSE up -d worker")
    p.step("docker run", "docker run --rm --network none -v /usr:/usr:ro built sleep 1")
    p.step("reload", "V=1 $COMPOSE kill -s HUP worker")
    p.step("stopped run", "V=1 $COMPOSE run -d --name task web && docker stop task && docker rm task")
    del p.file["services"]["worker"]
    p.step("remove orphans", "V=2 $COMPOSE up -d --remove-orphans")


def record(scenario):
    with tempfile.TemporaryDirectory() as directory:
        project = Project(scenario, directory)
        globals()[scenario](project)
    path = pathlib.Path(__file__).parent / sys.argv[1] / f"{scenario}.jsonl"
    path.parent.mkdir(exist_ok=True)
    path.write_text("".join(json.dumps(line, separators=(",", ":")) + "\n" for line in project.lines))


with tempfile.TemporaryDirectory() as root:  # the images use the host's programs
    subprocess.run("mkdir usr; ln -s usr/bin usr/lib usr/lib64 .; for v in 1 2; do touch $v; tar -c . |"
                   "docker import - shell:$v; done", shell=True, cwd=root, check=True, stdout=subprocess.DEVNULL)
with concurrent.futures.ThreadPoolExecutor() as pool:
    list(pool.map(record, sys.argv[2:] or ["migration", "dependents", "config", "hook", "orphan"]))
