package manifest

import (
	"cmp"
	"fmt"
	"maps"
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/util/lazyregexp"
)

// Defaults and limits. They follow the manifest format of SlimFaas for .NET where it defines them.
//
// A manifest describes a stack, which is the set of processes of one local installation. Besides the user's functions,
// these are edges, queue nodes and scalers (which decide how many replicas run).
const (
	defaultName           = "slimfaas-local"
	defaultQueueNodes     = 3
	defaultEntrypointPort = 30021
	maxEdges              = 16
	maxScalers            = 8
	maxTimeoutSeconds     = 24 * 60 * 60
)

// FunctionNameRule describes the valid names of functions, for error messages.
const FunctionNameRule = "1 to 63 lowercase letters, digits, hyphens and underscores, " +
	"with no hyphen at the start or end"

var (
	stackNamePattern    = lazyregexp.MustCompile(`^[A-Za-z0-9._-]{1,63}$`)
	functionNamePattern = lazyregexp.MustCompile(`^[a-z0-9_-]{1,63}$`)
	processNamePattern  = lazyregexp.MustCompile(`^[a-z0-9][a-z0-9_.-]{0,62}$`)

	// logLevels maps .NET's log level names to slog's.
	logLevels = map[string]string{
		"trace": "debug", "debug": "debug", "information": "info", "warning": "warn", "error": "error", "critical": "error",
		"none": "error",
	}
)

// Read merges the files, expands variables and validates the result. If the manifest is invalid, the error is
// an InvalidError.
func Read(files []string, vars Variables) (*Manifest, error) {
	if len(files) == 0 {
		return nil, InvalidError{{Text: "no file given"}}
	}
	return readAndMerge(files, vars, loadFile)
}

// ReadText is like Read for a manifest that is not in a file yet. file is the path that it would have.
func ReadText(file string, text []byte, vars Variables) (*Manifest, error) {
	return readAndMerge([]string{file}, vars, func(string) (*node, []Problem) { return parse(file, string(text)) })
}

// readAndMerge implements Read and ReadText. load parses one file into a tree of nodes, each of which is a
// YAML value with its file and line.
func readAndMerge(files []string, vars Variables, load func(path string) (*node, []Problem)) (*Manifest, error) {
	var tree *node
	var problems, emptyFileWarnings []Problem
	for _, file := range files {
		n, fileProblems := load(file)
		problems = append(problems, fileProblems...)
		if (n == nil && len(fileProblems) == 0) || (n != nil && n.kind == null) {
			emptyFileWarnings = append(emptyFileWarnings, Problem{File: file, Text: "is empty"})
			n = nil
		} else if n == nil {
			continue
		}
		tree = merge(tree, n)
	}
	// Replace every ${NAME}. The empty string is the key path of the root.
	problems = append(problems, vars.expandTree(tree, "")...)
	dir, err := filepath.Abs(filepath.Dir(files[0]))
	if err != nil {
		return nil, fmt.Errorf("resolving the directory of %s: %w", files[0], err)
	}
	b := &manifestBuilder{file: files[0], vars: vars, problems: problems}
	m := b.readManifest(tree, dir)
	if len(b.problems) > 0 {
		return nil, InvalidError(b.problems)
	}
	m.Warnings = append(emptyFileWarnings, m.Warnings...)
	return m, nil
}

// manifestBuilder converts a node tree to a Manifest, and collects the problems. The keyPath parameters of
// its methods locate a value in error messages, as in "functions.api.command".
type manifestBuilder struct {
	file     string // the file to name in problems that belong to no particular node
	vars     Variables
	problems []Problem
}

func (b *manifestBuilder) addProblem(n *node, keyPath, format string, args ...any) {
	b.problems = append(b.problems, b.problemAt(n, keyPath, fmt.Sprintf(format, args...)))
}

// problemAt returns a Problem at the file and line of n. If n is nil, the problem has no line.
func (b *manifestBuilder) problemAt(n *node, keyPath, text string) Problem {
	if n == nil {
		return Problem{File: b.file, Key: keyPath, Text: text}
	}
	return Problem{File: n.file, Line: n.line, Key: keyPath, Text: text}
}

// readManifest converts the merged tree of all files. dir is the base of relative paths.
func (b *manifestBuilder) readManifest(tree *node, dir string) *Manifest {
	m := &Manifest{Dir: dir, Name: b.stringOr(tree.get("name"), defaultName)}
	if v := tree.get("schemaVersion"); v != nil && v.text != "1" {
		b.addProblem(v, "schemaVersion", "must be 1, found %s", v.displayValue())
	}
	if !stackNamePattern.MatchString(m.Name) {
		b.addProblem(tree.get("name"), "name", "must have 1 to 63 letters, digits, dots, hyphens and underscores, found %s",
			tree.get("name").displayValue())
	}
	b.readCluster(m, tree.get("cluster"))
	ports := tree.get("processPorts")
	m.Ports = PortRange{
		From: b.readPort(ports.get("from"), "processPorts.from", 5000),
		To:   b.readPort(ports.get("to"), "processPorts.to", 5999),
	}
	if m.Ports.From > m.Ports.To {
		b.addProblem(ports, "processPorts", "from (%d) is greater than to (%d)", m.Ports.From, m.Ports.To)
	}
	b.readState(m, tree.get("state"))
	m.Says = ExplicitSettings{ // which settings the files set explicitly, rather than by default
		Stack: tree.get("cluster") != nil || ports != nil || tree.get("state") != nil,
		Nodes: tree.get("cluster").get("nodes") != nil,
		State: tree.get("state").get("directory") != nil,
	}
	if functions := tree.get("functions"); functions != nil {
		for _, f := range functions.fields {
			b.addFunction(m, f)
		}
	}
	if jobs := tree.get("jobs"); jobs != nil {
		for _, f := range jobs.fields {
			b.addJob(m, f)
		}
	}
	if processes := tree.get("processes"); processes != nil {
		for _, f := range processes.fields {
			b.addProcess(m, f)
		}
	}
	b.checkPorts(m, tree)
	b.checkGroupDependencies(m, tree.get("functions"))
	b.warnOfJobDependencies(m, tree)
	b.warnOfUncheckedPostgres(m, tree)
	return m
}

func (b *manifestBuilder) readCluster(m *Manifest, n *node) {
	c := &m.Cluster
	// The last three arguments of readInt are the default, the minimum and the maximum.
	c.Nodes = b.readInt(n.get("nodes"), "cluster.nodes", defaultQueueNodes, 1, 5)
	switch c.Nodes {
	case 2:
		b.addProblem(n.get("nodes"), "cluster.nodes",
			"2 nodes are not supported, because the queue would stop if either failed; use 1, 3 or 5")
	case 4:
		b.addProblem(n.get("nodes"), "cluster.nodes",
			"4 nodes are not supported, because they tolerate only one failure, as 3 do; use 1, 3 or 5")
	}
	c.Edges = b.readInt(n.get("edges"), "cluster.edges", 1, 1, maxEdges)
	c.Scalers = b.readInt(n.get("scalers"), "cluster.scalers", 1, 1, maxScalers)
	c.EntrypointPort = b.readPort(n.get("entrypointPort"), "cluster.entrypointPort", defaultEntrypointPort)
	c.TLS = b.readBool(n.get("tls"), "cluster.tls", c.TLS)
	if dashboardPort := n.get("pagePort"); dashboardPort != nil {
		c.PagePort = b.readPort(dashboardPort, "cluster.pagePort", 0)
	}
	if base := n.get("raftPortBase"); base != nil {
		c.RaftPortBase = b.readPort(base, "cluster.raftPortBase", 0)
	}
	for _, key := range []string{"nodeHttpPortBase", "nodeH2cPortBase"} {
		if base := n.get(key); base != nil {
			b.readPort(base, "cluster."+key, 0)
			m.Warnings = append(m.Warnings,
				b.problemAt(base, "cluster."+key, "is ignored: queue nodes have no HTTP port of their own"))
		}
	}
	if exposeLogs := n.get("exposeLogs"); !b.readBool(exposeLogs, "cluster.exposeLogs", true) {
		m.Warnings = append(m.Warnings,
			b.problemAt(exposeLogs, "cluster.exposeLogs", "is ignored: operators can always read logs, and nobody else can"))
	}
	if level := n.get("nodeLogLevel"); level != nil {
		known := false
		c.LogLevel, known = logLevels[strings.ToLower(level.text)]
		if !known {
			b.addProblem(level, "cluster.nodeLogLevel",
				"must be one of Trace, Debug, Information, Warning, Error, Critical, None, found %s", level.displayValue())
		}
	}
}

func (b *manifestBuilder) readState(m *Manifest, n *node) {
	switch mode := n.get("mode"); {
	case mode == nil, strings.EqualFold(mode.text, "persistent"):
	case strings.EqualFold(mode.text, "ephemeral"):
		m.State.Ephemeral = true
	default:
		b.addProblem(mode, "state.mode", "must be persistent or ephemeral, found %s", mode.displayValue())
	}
	dir := b.stringOr(n.get("directory"), filepath.Join(".slimfaas", m.Name))
	if !filepath.IsAbs(dir) {
		dir = filepath.Join(m.Dir, dir)
	}
	m.State.Directory = filepath.Clean(dir)
}

func (b *manifestBuilder) addFunction(m *Manifest, f field) {
	keyPath, n := "functions."+f.key, f.value
	out := Function{Name: f.key}
	if !functionNamePattern.MatchString(f.key) || !function.ValidName(f.key) {
		b.addProblem(n, keyPath, "a function's name must have %s", FunctionNameRule)
	}
	out.Annotations = b.readAnnotations(n.get("annotations"), keyPath+".annotations")
	if annotationNode := n.get("annotations").get(function.AnnotationFunction); annotationNode != nil &&
		!function.IsFunction(out.Annotations) {
		b.addProblem(annotationNode, keyPath+".annotations.SlimFaas/Function", `must be "true", found %s`,
			annotationNode.displayValue())
	} else if diagnosis := function.DiagnoseFunctionAnnotation(out.Annotations); annotationNode == nil &&
		hasKeyInAnyCase(out.Annotations, function.AnnotationFunction) {
		b.addProblem(n, keyPath+".annotations", "%s", diagnosis)
	} else if annotationNode == nil { // the annotation is implied under `functions:`
		out.Annotations[function.AnnotationFunction] = "true"
	}
	// The function is also served under the host name NAME.localhost, so that name is included in the check.
	_, warnings := function.Review(f.key,
		annotationsWithLocalhostName(f.key, withoutSecrets(n.get("annotations"), out.Annotations)))
	for _, text := range warnings {
		m.Warnings = append(m.Warnings, b.problemAt(n.get("annotations"), keyPath, text))
	}
	if text := function.UnusedAllowFromWarning(out.Annotations); text != "" {
		m.Warnings = append(m.Warnings, b.problemAt(n.get("annotations"), keyPath, text))
	}
	out.Environment, out.EnvironmentFile, out.EnvironmentOverrides = b.readEnvironment(m, n, keyPath)
	out.Dir = b.resolvePathIn(escapePlaceholders(m.Dir), n.get("workingDirectory"))
	out.Command = b.readCommand(n.get("command"), keyPath+".command")
	out.DisplayCommand = displayCommand(n.get("command"))
	if debug := n.get("debugUrl"); debug != nil {
		out.DebugURL, out.Command, out.DisplayCommand = b.readDebugURL(debug, keyPath+".debugUrl"), nil, ""
	} else if len(out.Command) == 0 {
		b.addProblem(n, keyPath, "command is missing (or debugUrl, for a function that you start yourself)")
	} else {
		out.Refusal = b.refuseMisreadCommand(m, n.get("command"), keyPath+".command", out.Command, out.Environment)
	}
	problems, _ := function.Review(f.key, out.Annotations)
	spec, _ := function.Parse(f.key, out.Annotations)
	out.Spec, out.Health = spec, b.readHealth(n.get("health"), keyPath+".health", spec.Health)
	out.Shutdown = b.readShutdown(n.get("shutdown"), keyPath+".shutdown", spec.TCPOnly)
	out.SkipsWatch = !b.readBool(n.get("watch"), keyPath+".watch", true)
	out.HealthCommand = b.readHealthCommand(n, keyPath+".health")
	out.Refusal = cmp.Or(out.Refusal, b.refuseMisreadCommand(m, n.get("health").get("command"),
		keyPath+".health.command", out.HealthCommand, out.Environment))
	out.markIfHealthIsGuessed(n.get("health"), len(problems) == 0)
	for _, p := range problems {
		m.Broken = append(m.Broken, b.annotationProblem(n, keyPath, p))
	}
	if err := out.CheckEdgePorts(); err != nil {
		b.addProblem(n.get("annotations").get(function.AnnotationListen), keyPath, "%v", err)
	}
	m.Functions = append(m.Functions, out)
}

func hasKeyInAnyCase(annotations map[string]string, key string) bool {
	for name := range annotations {
		if strings.EqualFold(name, key) {
			return true
		}
	}
	return false
}

// withoutSecrets returns the annotations except those whose value came from a variable, so that no warning
// can reveal a secret. Unknown keys stay, because their warnings never show the value.
func withoutSecrets(n *node, annotations map[string]string) map[string]string {
	public := maps.Clone(annotations)
	maps.DeleteFunc(public, func(name, _ string) bool {
		return n.get(name) != nil && n.get(name).isSecret && !function.IsUnknownKey(name)
	})
	return public
}

// annotationProblem converts a problem that function.Parse found to a Problem with the file and line of the
// annotation. It masks a value that came from a variable.
func (b *manifestBuilder) annotationProblem(n *node, keyPath string, p function.Problem) Problem {
	name, _, _ := strings.Cut(p.Key, ".") // a field of a JSON annotation follows the dot
	name, _, _ = strings.Cut(name, "[")
	valueNode := n.get("annotations").get(name)
	if valueNode == nil {
		valueNode = n
	}
	value := fmt.Sprintf("%q", p.Value)
	if valueNode.isSecret {
		value = valueNode.displayValue()
	}
	text := fmt.Sprintf("%s is invalid: expected %s", value, p.Want)
	if match := defaultValuePattern.FindStringSubmatch(p.Value); match != nil && !valueNode.isSecret {
		text += fmt.Sprintf("; a variable in an annotation has no default, so write ${%s} and set it", match[1])
	}
	return b.problemAt(valueNode, keyPath+".annotations."+p.Key, text)
}

// addJob reads one job into m. Its errors do not invalidate the manifest: an invalid value is replaced by its
// default, and a job that cannot run is left out.
func (b *manifestBuilder) addJob(m *Manifest, f field) {
	jobBuilder := &manifestBuilder{file: b.file, vars: b.vars}
	out, isRunnable := jobBuilder.readJob(m, f)
	for _, p := range jobBuilder.problems {
		if !isRunnable {
			p.Text += "; the job is skipped"
		}
		out.Problems = append(out.Problems, p.Key+": "+p.Text)
		m.Broken = append(m.Broken, p)
	}
	if isRunnable {
		m.Jobs = append(m.Jobs, out)
	}
}

// readJob converts one entry of `jobs:`. isRunnable is false if its name, command, environment or annotation
// SlimFaas/Job is invalid. Other invalid settings are replaced by their defaults.
func (b *manifestBuilder) readJob(m *Manifest, f field) (out Job, isRunnable bool) {
	keyPath, n := "jobs."+f.key, f.value
	out = Job{Name: f.key, Dir: b.resolvePath(m, n.get("workingDirectory"))}
	out.Environment, out.EnvironmentFile, out.EnvironmentOverrides = b.readEnvironment(m, n, keyPath)
	if _, err := job.ParseName(f.key); err != nil || strings.ToLower(f.key) != f.key {
		b.addProblem(n, keyPath, "a job's name must have 3 to 30 lowercase letters, digits, hyphens and underscores")
	}
	out.Command, out.MaxArgs = b.readJobCommand(n.get("command"), keyPath+".command", out.Environment)
	if len(out.Command) == 0 {
		b.addProblem(n, keyPath, "command is missing")
	}
	annotations := b.readAnnotations(n.get("annotations"), keyPath+".annotations")
	for _, text := range job.Warnings(annotations) {
		m.Warnings = append(m.Warnings, b.problemAt(n.get("annotations"), keyPath, text))
	}
	if annotationNode := n.get("annotations").get("SlimFaas/Job"); annotationNode != nil && !job.IsJob(annotations) {
		b.addProblem(annotationNode, keyPath+".annotations.SlimFaas/Job", `must be "true", found %s`,
			annotationNode.displayValue())
	} else if annotationNode == nil { // the annotation is implied under `jobs:`
		annotations["SlimFaas/Job"] = "true"
	}
	if len(b.problems) > 0 {
		return out, false
	}
	// The default of 0 means that no timeout is set.
	out.ShutdownTimeout = b.readSecondsAsDuration(n.get("shutdown").get("timeoutSeconds"),
		keyPath+".shutdown.timeoutSeconds", 0)
	// By default, a finished run is kept for 60 seconds, and a failed run is retried once.
	ttlSeconds := b.readSeconds(n.get("ttlSecondsAfterFinished"), keyPath+".ttlSecondsAfterFinished", 60, 0,
		job.MaxTTLSeconds)
	backoffLimit := b.readInt(n.get("backoffLimit"), keyPath+".backoffLimit", 1, 0, job.MaxBackoffLimit)
	baseConfig := job.Configuration{TtlSecondsAfterFinished: &ttlSeconds, BackoffLimit: &backoffLimit}
	for _, name := range slices.Sorted(maps.Keys(out.Environment)) {
		baseConfig.Environments = append(baseConfig.Environments, job.Variable{Name: name, Value: out.Environment[name]})
	}
	if p := n.get("restartPolicy"); p != nil && !strings.EqualFold(p.text, "Never") {
		b.addProblem(p, keyPath+".restartPolicy", "must be Never, found %s", p.displayValue())
	}
	if resources := n.get("resources"); resources != nil {
		m.Warnings = append(m.Warnings,
			b.problemAt(resources, keyPath+".resources", "is ignored: a local process has no limits"))
	}
	var errs []error
	out.Configuration, errs = baseConfig.WithAnnotations(annotations)
	for _, configErr := range errs {
		b.addProblem(n, keyPath, "%s", configErr.Error())
	}
	for _, text := range out.Configuration.Advice() {
		m.Warnings = append(m.Warnings, b.problemAt(n.get("annotations"), keyPath, text))
	}
	for _, schedule := range out.Configuration.Schedules {
		if err := out.CheckArgs(schedule.Args); err != nil {
			b.addProblem(n.get("command"), keyPath, "a schedule's runs will fail: %v", err)
		}
	}
	return out, true
}

func (b *manifestBuilder) addProcess(m *Manifest, f field) {
	keyPath, n := "processes."+f.key, f.value
	out := Process{Name: f.key, Restart: RestartAlways}
	if !processNamePattern.MatchString(f.key) {
		b.addProblem(n, keyPath, "a process's name must have 1 to 63 lowercase letters, digits, dots, "+
			"hyphens and underscores, and start with a letter or digit")
	}
	out.Command = b.readCommand(n.get("command"), keyPath+".command")
	if len(out.Command) == 0 {
		b.addProblem(n, keyPath, "command is missing")
	}
	out.Dir = b.resolvePath(m, n.get("workingDirectory"))
	out.Environment, out.EnvironmentFile, out.EnvironmentOverrides = b.readEnvironment(m, n, keyPath)
	out.Refusal = b.refuseMisreadCommand(m, n.get("command"), keyPath+".command", out.Command, out.Environment)
	// The default of 0 means that no timeout is set.
	out.ShutdownTimeout = b.readSecondsAsDuration(n.get("shutdown").get("timeoutSeconds"),
		keyPath+".shutdown.timeoutSeconds", 0)
	out.SkipsWatch = !b.readBool(n.get("watch"), keyPath+".watch", true)
	switch port := n.get("port"); {
	case port == nil, strings.EqualFold(port.text, "none"):
	case strings.EqualFold(port.text, "auto"):
		out.AutoPort = true
	default:
		number, err := strconv.Atoi(port.text)
		if err != nil || number < 1 || number > 65535 {
			b.addProblem(port, keyPath+".port", "must be none, auto or a port 1–65535, found %s", port.displayValue())
		}
		out.Port = number
	}
	if p := n.get("restartPolicy"); p != nil {
		known := []RestartPolicy{RestartAlways, RestartOnFailure, RestartNever}
		policyIndex := slices.IndexFunc(known, func(k RestartPolicy) bool { return strings.EqualFold(string(k), p.text) })
		if policyIndex < 0 {
			b.addProblem(p, keyPath+".restartPolicy", "must be always, onFailure or never, found %s", p.displayValue())
		} else {
			out.Restart = known[policyIndex]
		}
	}
	if out.Port == 0 && !out.AutoPort {
		declaredEnv := out.Environment
		if out.EnvironmentFile != "" {
			// check only `environment:`, because the env file may be shared with a function that has a port
			declaredEnv = out.EnvironmentOverrides
		}
		for _, text := range append(slices.Clone(out.Command), mapValues(declaredEnv)...) {
			if strings.Contains(text, "{port}") {
				b.addProblem(n, keyPath, "{port} is used, but there is no port: set port to auto or a number")
				break
			}
		}
	}
	m.Processes = append(m.Processes, out)
}

// checkPorts checks that the fixed ports do not collide, and that processPorts is large enough.
func (b *manifestBuilder) checkPorts(m *Manifest, tree *node) {
	holderByPort := map[int]string{}
	claim := func(n *node, keyPath string, port int, holder string) {
		switch {
		case port == 0:
			return
		case port > 65535:
			b.addProblem(n, keyPath, "port %d for %s is above 65535", port, holder)
		case holderByPort[port] != "":
			b.addProblem(n, keyPath, "port %d for %s is already used by %s", port, holder, holderByPort[port])
		case m.Ports.Contains(port):
			b.addProblem(n, keyPath, "port %d for %s is within processPorts %d–%d, which is reserved for functions",
				port, holder, m.Ports.From, m.Ports.To)
		default:
			holderByPort[port] = holder
		}
	}
	cluster := tree.get("cluster")
	for i := range m.Cluster.Edges {
		claim(cluster.get("entrypointPort"), "cluster.entrypointPort", m.Cluster.EntrypointPort+i, fmt.Sprintf("edge-%d", i))
		if dashboardPort := m.Cluster.PagePort; dashboardPort > 0 {
			claim(cluster.get("pagePort"), "cluster.pagePort", dashboardPort+i, fmt.Sprintf("the dashboard of edge-%d", i))
		}
	}
	if m.Cluster.RaftPortBase > 0 {
		for i := range m.Cluster.Nodes {
			claim(cluster.get("raftPortBase"), "cluster.raftPortBase", m.Cluster.RaftPortBase+i,
				fmt.Sprintf("Raft of queue-%d", i))
		}
	}
	portsNeeded := 0
	for _, p := range m.Processes {
		if p.AutoPort {
			portsNeeded++
		}
		keyPath := "processes." + p.Name + ".port"
		claim(tree.get("processes").get(p.Name).get("port"), keyPath, p.Port, "process "+p.Name)
	}
	for _, f := range m.Functions {
		if f.DebugURL == "" {
			portsNeeded += f.MaxReplicas()
			continue
		}
		keyPath := "functions." + f.Name + ".debugUrl"
		if u, err := url.Parse(f.DebugURL); err == nil {
			port, _ := strconv.Atoi(u.Port()) // readDebugURL has checked the port
			if port > 0 && holderByPort[port] != "" {
				b.addProblem(tree.get("functions").get(f.Name).get("debugUrl"), keyPath, "port %d is already used by %s",
					port, holderByPort[port])
			}
		}
	}
	if m.Ports.From <= m.Ports.To && portsNeeded > m.Ports.Len() {
		b.addProblem(tree.get("processPorts"), "processPorts",
			"%d ports (%d–%d) are not enough: the functions at their maximum replica counts and the processes need %d",
			m.Ports.Len(), m.Ports.From, m.Ports.To, portsNeeded)
	}
}

func mapValues(m map[string]string) []string {
	out := make([]string, 0, len(m))
	for _, v := range m {
		out = append(out, v)
	}
	return out
}
