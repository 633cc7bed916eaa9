# The descriptions from which docs/reference/manifest.md and the JSON Schema are generated. page.go explains the keys.
intro: |
  # Local manifest

  `slimfaas.local.yaml` tells `slimfaas up` which programs to run on your machine. It is SlimFaas' own format, not a
  Kubernetes manifest or a Compose file. `slimfaas init` writes one for the project in the current directory, and
  `slimfaas validate slimfaas.local.yaml` checks it. [Local development](../guides/local-development.md) shows how to use it.

  ```yaml
  # yaml-language-server: $schema=https://raw.githubusercontent.com/slimfaas/slimfaas/main/docs/reference/manifest.schema.json
  functions:
    shop:
      command: node server.js
      annotations:
        SlimFaas/IdleTimeout: 10m
        SlimFaas/DependsOn: cache
    cache:
      command: redis-server --bind 127.0.0.1 --port {port}
      health: {tcp: true}
      annotations:
        SlimFaas/Listen: 6380/tcp # the port to which shop and report connect
  jobs:
    report:
      command: node report.js
  processes:
    styles:
      command: npx tailwindcss -o public/app.css --watch
  ```

  The first line names the [JSON Schema](manifest.schema.json), with which editors complete keys and annotation names, and check their values.
sections:
  - title: Top level
    entries:
      - name: functions
        type: mapping
        description: HTTP servers and other services that sleep when idle, by name.
      - name: jobs
        type: mapping
        description: Commands that run to completion on request or on a schedule, by name.
      - name: processes
        type: mapping
        description: Helper programs that run all the time, by name.
      - name: name
        type: string
        default: slimfaas-local
        description: The name of the stack, and the namespace of its functions.
      - name: schemaVersion
        type: integer
        default: "1"
        description: The version of this format. It must be 1.

  - title: Functions
    intro: |
      These keys go under `functions.NAME`. A name has 1 to 63 lowercase letters, digits, hyphens and underscores, and does not start or end with a hyphen.
    entries:
      - name: functions.NAME.command
        type: string or list
        unset: required, unless `debugUrl` is set
        description: The command that starts one replica. A string is run by `sh`, and a list is run directly. The program gets its port in `$PORT`.
      - name: functions.NAME.workingDirectory
        type: path
        default: "."
        description: The directory in which the command runs, relative to the manifest.
      - name: functions.NAME.environment
        type: mapping
        description: Environment variables. They take precedence over `environmentFile`.
      - name: functions.NAME.environmentFile
        type: path
        description: A file of `NAME=value` lines, such as `.env`, which is read at every start. If it cannot be read, the program does not start. It takes precedence over the environment of your shell.
      - name: functions.NAME.annotations
        type: mapping
        description: The function's [annotations](annotations.md), such as its idle timeout and dependencies. One that holds JSON can be written as YAML.
      - name: functions.NAME.debugUrl
        type: URL
        description: "The address of a replica that you run yourself, for example in a debugger, as `http://host:port`. SlimFaas sends calls there and does not run `command`."
      - name: functions.NAME.health
        type: mapping
        unset: "`GET /health`, or an open port if the server has no such path"
        description: The [check](../guides/health-checks.md) that decides when a replica is ready. Set either this or the annotation `SlimFaas/Health`.
      - name: functions.NAME.health.path
        type: path
        default: /health
        description: The path to request with GET. A status from 200 to 399 is a success.
      - name: functions.NAME.health.port
        type: port
        unset: the function's port
        description: The port to check.
      - name: functions.NAME.health.headers
        type: mapping
        description: Headers to send with the request.
      - name: functions.NAME.health.contains
        type: string
        description: Text that must occur in the first 64 KiB of the response body.
      - name: functions.NAME.health.tcp
        type: boolean or port
        default: "false"
        description: Only checks that the port accepts connections. PostgreSQL opens its port too early, and needs `health.command`.
      - name: functions.NAME.health.command
        type: string or list
        description: A command that exits with status 0 when the replica is ready, such as `[pg_isready, -h, 127.0.0.1, -p, "{port}"]`. It runs once the port is open, in the function's directory and environment. `{port}` and `PORT` are the port on which the replica listens.
      - name: functions.NAME.health.none
        type: boolean
        default: "false"
        description: Disables the check. A replica is ready as soon as it runs.
      - name: functions.NAME.health.successThreshold
        type: integer
        default: "1"
        description: The number of consecutive successes that make a replica ready.
      - name: functions.NAME.health.periodSeconds
        type: duration
        default: "1"
        description: The interval between those successes, and between checks of a ready replica.
      - name: functions.NAME.health.timeoutSeconds
        type: duration
        default: "2"
        description: The timeout of one check.
      - name: functions.NAME.health.startupTimeoutSeconds
        type: duration
        default: "120"
        description: How long a replica may take to become ready before it is restarted. Raise it if the first build is slow.
      - name: functions.NAME.shutdown
        type: mapping
        unset: SIGTERM, and SIGKILL after 5 seconds
        description: How a replica is stopped. If this key is present and sets more than `signal`, SlimFaas sends a POST to `shutdown.path` before the signal.
      - name: functions.NAME.shutdown.path
        type: path
        default: /shutdown
        description: The path of that POST.
      - name: functions.NAME.shutdown.timeoutSeconds
        type: duration
        default: "5"
        description: The grace period before SIGKILL.
      - name: functions.NAME.shutdown.signal
        values: ["SIGTERM", "SIGINT", "SIGQUIT", "SIGHUP", "SIGUSR1", "SIGUSR2", "SIGWINCH"]
        unset: SIGTERM
        description: The signal that asks a replica to exit. With SIGINT, PostgreSQL disconnects its clients instead of waiting for them.
      - name: functions.NAME.watch
        type: boolean
        default: "true"
        description: Whether `slimfaas up --watch` restarts the function when a file changes. Turn it off for a database.

  - title: Jobs
    intro: |
      These keys go under `jobs.NAME`. A name has 3 to 30 lowercase letters, digits, hyphens and underscores.
    entries:
      - name: jobs.NAME.command
        type: string or list
        unset: required
        description: The command to run. The arguments of a run are appended to a list or one simple command, and any other script must place them with `"$@"`.
      - name: jobs.NAME.workingDirectory
        type: path
        default: "."
        description: The directory in which the command runs, relative to the manifest.
      - name: jobs.NAME.environment
        type: mapping
        description: Environment variables. They take precedence over `environmentFile`.
      - name: jobs.NAME.environmentFile
        type: path
        description: A file of `NAME=value` lines, such as `.env`, which is read at every start. If it cannot be read, the program does not start. It takes precedence over the environment of your shell.
      - name: jobs.NAME.annotations
        type: mapping
        description: "The job's [annotations](annotations.md#jobs), such as its visibility and schedules. `SlimFaas/Schedules` can be a cron line, or a YAML list of cron lines and schedules."
      - name: jobs.NAME.backoffLimit
        type: integer
        default: "1"
        description: How often a failed run is retried.
      - name: jobs.NAME.ttlSecondsAfterFinished
        type: duration
        default: "60"
        description: How long the local stack keeps a finished run. The result stays in the queue for longer.
      - name: jobs.NAME.shutdown
        type: mapping
        description: How a run is stopped.
      - name: jobs.NAME.shutdown.timeoutSeconds
        type: duration
        unset: "10"
        description: The grace period between SIGTERM and SIGKILL.
      - name: jobs.NAME.restartPolicy
        values: ["Never"]
        default: Never
        description: Accepted for compatibility with SlimFaas for .NET.
      - name: jobs.NAME.resources
        type: mapping
        description: Ignored with a warning, because local processes have no resource limits.
      - name: jobs.NAME.resources.requests
        type: mapping
        description: Ignored.
      - name: jobs.NAME.resources.limits
        type: mapping
        description: Ignored.

  - title: Processes
    intro: |
      These keys go under `processes.NAME`. A process, such as an asset builder or a queue consumer, gets no calls and never sleeps.
    entries:
      - name: processes.NAME.command
        type: string or list
        unset: required
        description: The command to run. A string is run by `sh`, and a list is run directly.
      - name: processes.NAME.workingDirectory
        type: path
        default: "."
        description: The directory in which the command runs, relative to the manifest.
      - name: processes.NAME.environment
        type: mapping
        description: Environment variables. They take precedence over `environmentFile`.
      - name: processes.NAME.environmentFile
        type: path
        description: A file of `NAME=value` lines, such as `.env`, which is read at every start. If it cannot be read, the program does not start. It takes precedence over the environment of your shell.
      - name: processes.NAME.port
        type: "`none`, `auto` or port"
        default: none
        description: The port that `{port}` stands for. `auto` picks one from `processPorts`.
      - name: processes.NAME.restartPolicy
        values: ["always", "onFailure", "never"]
        default: always
        description: When the process is restarted after it exits.
      - name: processes.NAME.watch
        type: boolean
        default: "true"
        description: Whether `slimfaas up --watch` restarts the process when a file changes.
      - name: processes.NAME.shutdown
        type: mapping
        description: How the process is stopped.
      - name: processes.NAME.shutdown.timeoutSeconds
        type: duration
        unset: "5"
        description: The grace period between SIGTERM and SIGKILL.

  - title: A separate stack
    intro: |
      Projects normally share one instance of SlimFaas. If a manifest has any of these keys, `slimfaas up` starts a separate instance for it.
    entries:
      - name: cluster
        type: mapping
        description: The number and the ports of SlimFaas' own processes.
      - name: cluster.entrypointPort
        type: port
        default: "30021"
        description: The port for calls. Further edges use the following ports.
      - name: cluster.pagePort
        type: port
        unset: the first free port from `entrypointPort` + 10
        description: The port of the dashboard.
      - name: cluster.edges
        type: integer
        default: "1"
        description: The number of edges, up to 16.
      - name: cluster.nodes
        values: ["1", "3", "5"]
        unset: "1 under `slimfaas up`, otherwise 3"
        description: The number of queue nodes.
      - name: cluster.scalers
        type: integer
        default: "1"
        description: The number of scalers, up to 8.
      - name: cluster.raftPortBase
        type: port
        unset: any free ports
        description: The Raft port of the first queue node. Further nodes use the following ports.
      - name: cluster.tls
        type: boolean
        default: "false"
        description: Enables mutual TLS between the edges, queue nodes and scalers.
      - name: cluster.nodeLogLevel
        values: ["Trace", "Debug", "Information", "Warning", "Error", "Critical", "None"]
        unset: the programs' own default
        description: The log level of SlimFaas' own processes.
      - name: cluster.nodeHttpPortBase
        type: port
        description: Accepted for compatibility with SlimFaas for .NET, and ignored with a warning.
      - name: cluster.nodeH2cPortBase
        type: port
        description: Accepted for compatibility with SlimFaas for .NET, and ignored with a warning.
      - name: cluster.exposeLogs
        type: boolean
        description: Accepted for compatibility with SlimFaas for .NET. Operators can always read logs, so `false` causes a warning.
      - name: processPorts
        type: mapping
        description: The range from which functions and processes get their ports.
      - name: processPorts.from
        type: port
        default: "5000"
        description: The first port of the range.
      - name: processPorts.to
        type: port
        default: "5999"
        description: The last port of the range.
      - name: state
        type: mapping
        description: Where queued calls, data and logs are stored.
      - name: state.directory
        type: path
        unset: "`~/.local/state/slimfaas/DIRECTORY-HASH` under `slimfaas up`, and `.slimfaas/NAME` under `slimfaas local up`"
        description: The data directory, relative to the manifest.
      - name: state.mode
        values: ["persistent", "ephemeral"]
        default: persistent
        description: "`ephemeral` deletes the data when the stack starts and when it stops."

  - title: Variables and placeholders
    intro: |
      | Write | Meaning |
      |---|---|
      | `${NAME}` | A variable from your shell or from `--env-file`, in any value. An undefined variable is an error. `$${` is a literal `${`. Other forms, such as `${NAME:-default}`, are left as they are, so in a command the shell expands them. |
      | `{port}` | The port of the replica or process, in `command`, `environment` and `workingDirectory`. |
      | `{replica}` | The index of the replica, in the same places. |

      You can split a manifest across files with `-f base.yaml -f mine.yaml`. Mappings are merged key by key, a later value replaces an earlier one, and `null` removes a key. Relative paths are resolved against the directory of the first file.
