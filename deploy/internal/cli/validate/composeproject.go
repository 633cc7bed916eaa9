package validate

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"path"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/util/lazyregexp"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// databaseImage matches the last part of the name of a well-known database's image.
var databaseImage = lazyregexp.MustCompile(`^(` + postgresNames + `|mysql|` +
	`mysql-server|mariadb|mongo(db)?|redis|valkey|memcached)([:@]|$)`)

const postgresNames = `postgres(ql)?|postgis|pgvector|pgvecto-rs|timescaledb`

// postgresImage is like databaseImage, for PostgreSQL alone.
var postgresImage = lazyregexp.MustCompile(`^(` + postgresNames + `)([:@]|$)`)

// composeProject is a Compose file, with the dependencies that the Docker agent would derive from it.
type composeProject struct {
	root     *yaml.Node
	services map[string]function.ComposeService
	added    map[string][]string // what depends_on adds to each label

	nodes          map[string]*yaml.Node // by service
	sharedNetworks map[string]bool       // those that SlimFaas is on; empty if the file does not show them
}

// keysOf returns the keys of a mapping, or the entries of a list. n may be nil.
func keysOf(n *yaml.Node) []string {
	return slices.Sorted(maps.Keys(decodeStringMap(cmp.Or(n, &yaml.Node{}))))
}

// field returns the value of a key of a service, which is empty if it is not set.
func (p *composeProject) field(service, key string) *yaml.Node {
	return cmp.Or(mappingValue(p.nodes[service], key), &yaml.Node{})
}

func (p *composeProject) labels(service string) map[string]string {
	return decodeStringMap(p.field(service, "labels"))
}

func (p *composeProject) functionName(service string) string {
	return strings.ToLower(cmp.Or(strings.TrimSpace(p.labels(service)["app"]), service))
}

func newComposeProject(root *yaml.Node) *composeProject {
	p := &composeProject{
		root:     root,
		services: map[string]function.ComposeService{},
		nodes:    indexMapping(mappingValue(root, "services")),
	}
	names := keysOf(mappingValue(root, "services"))
	serviceByFunction := map[string]string{}
	isOneShot := map[string]bool{}
	for _, name := range names {
		serviceByFunction[p.functionName(name)] = name
		for _, other := range keysOf(p.field(name, "depends_on")) {
			condition := mappingValue(mappingValue(p.field(name, "depends_on"), other), "condition")
			if condition != nil && condition.Value == "service_completed_successfully" {
				isOneShot[other] = true
			}
		}
	}
	for _, name := range names {
		labels := p.labels(name)
		service := function.ComposeService{HasLabel: function.HasDependsOn(labels), IsOneShot: isOneShot[name]}
		if !function.IsSlimFaasImage(p.field(name, "image").Value) {
			service.DependsOn = p.dependsOn(name)
		}
		if function.IsFunction(labels) {
			spec, _ := function.Parse(p.functionName(name), labels)
			for i, dependency := range spec.DependsOn {
				spec.DependsOn[i] = cmp.Or(serviceByFunction[strings.ToLower(dependency)], dependency)
			}
			service.Spec = &spec
		}
		p.services[name] = service
	}
	p.added = function.ComposeDependencies(p.services)
	p.sharedNetworks = p.findSharedNetworks()
	return p
}

// dependsOn returns a service's depends_on, with the entries that Compose adds for other keys.
func (p *composeProject) dependsOn(name string) []string {
	services := keysOf(p.field(name, "depends_on"))
	for _, entry := range slices.Concat(keysOf(p.field(name, "links")), keysOf(p.field(name, "volumes_from"))) {
		service, _, _ := strings.Cut(entry, ":")
		services = append(services, service)
	}
	return append(services, p.joinedServices(name)...)
}

// joinedServices returns the services whose namespaces a service has joined.
func (p *composeProject) joinedServices(name string) (services []string) {
	for _, key := range []string{"network_mode", "pid", "ipc"} {
		if owner, ok := strings.CutPrefix(p.field(name, key).Value, "service:"); ok {
			services = append(services, owner)
		}
	}
	return services
}

// dependencies returns the services that a wake of a function waits for, or that any other service names.
func (p *composeProject) dependencies(name string) []string {
	service := p.services[name]
	if service.Spec != nil {
		return slices.Concat(service.Spec.DependsOn, p.added[name])
	}
	configuration, _ := job.Configuration{}.WithAnnotations(p.labels(name))
	return slices.Concat(service.DependsOn, configuration.DependsOn)
}

func (p *composeProject) networks(service string) []string {
	if networks := keysOf(p.field(service, "networks")); len(networks) > 0 {
		return networks
	}
	return []string{"default"}
}

// findSharedNetworks returns the networks of SlimFaas, or the external ones if SlimFaas is not in the file.
func (p *composeProject) findSharedNetworks() map[string]bool {
	declared := indexMapping(mappingValue(p.root, "networks"))
	shared, external := map[string]bool{}, map[string]bool{}
	for service := range p.services {
		isSlimFaas := function.IsSlimFaasImage(p.field(service, "image").Value)
		for _, network := range p.networks(service) {
			if isSlimFaas {
				shared[network] = true
			}
			if isExternal := mappingValue(declared[network], "external"); isExternal != nil && isExternal.Value != "false" {
				external[network] = true
			}
		}
	}
	if len(shared) == 0 {
		return external
	}
	return shared
}

// isPrivate reports whether the file shows that a service shares no network with SlimFaas.
func (p *composeProject) isPrivate(name string) bool {
	isShared := slices.ContainsFunc(p.networks(name), func(network string) bool { return p.sharedNetworks[network] })
	return len(p.sharedNetworks) > 0 && !isShared && p.field(name, "network_mode").Value == ""
}

// tcpPorts returns the container's side of the entries of `ports` or `expose`. Of a range, it returns the end.
func tcpPorts(list *yaml.Node) (ports []int) {
	for _, entry := range list.Content {
		text, protocol, _ := strings.Cut(entry.Value, "/")
		if entry.Kind == yaml.MappingNode {
			text = decodeStringMap(entry)["target"]
			protocol = decodeStringMap(entry)["protocol"]
		}
		port, err := strconv.Atoi(text[strings.LastIndexAny(text, ":-")+1:])
		if err == nil && cmp.Or(protocol, "tcp") == "tcp" {
			ports = append(ports, port)
		}
	}
	return ports
}

// ports returns the TCP ports that a service exposes or publishes, sorted.
func (p *composeProject) ports(name string) []int {
	ports := slices.Concat(tcpPorts(p.field(name, "expose")), tcpPorts(p.field(name, "ports")))
	slices.Sort(ports)
	return slices.Compact(ports)
}

// describe returns a line with a function's port and dependencies.
func (p *composeProject) describe(name string) string {
	spec := p.services[name].Spec
	number := spec.ContainerPort(p.ports(name))
	port := fmt.Sprint("port ", number)
	switch {
	case p.isPrivate(name):
		port = "no port, because it is on a private network"
	case number == 0:
		port = "the highest port that its image exposes"
	case spec.Port == 0:
		port += ", unless its image exposes a higher one"
	}
	dependencies := p.dependencies(name)
	for i, service := range dependencies {
		dependencies[i] = p.functionName(service)
		if _, ok := p.services[service]; !ok {
			dependencies[i] += " (not in this file" + didYouMean(service, slices.Sorted(maps.Keys(p.services))) + ")"
		}
	}
	list := cmp.Or(strings.Join(dependencies, ", "), "nothing")
	return fmt.Sprintf("%s: %s; depends on %s", p.functionName(name), port, list)
}

// checkComposeProject describes each function, and warns about those that would not wake when they are needed.
func (r *Report) checkComposeProject(p *composeProject) {
	isNeeded := map[string]bool{}
	for name := range p.services {
		for _, dependency := range p.dependencies(name) {
			isNeeded[dependency] = true
		}
	}
	firstServices := map[string]string{} // by function name
	for _, name := range slices.Sorted(maps.Keys(p.services)) {
		spec := p.services[name].Spec
		if spec == nil {
			continue
		}
		r.Functions = append(r.Functions, p.describe(name))
		r.checkOptionalDependencies(p, name)
		r.checkPortChoice(p, name)
		r.checkClones(p, name)
		if first, isTaken := firstServices[p.functionName(name)]; isTaken {
			r.warnSharedFunctionName(p, name, first)
		} else {
			firstServices[p.functionName(name)] = name
		}
		if spec.ReplicasMin > 0 || p.services[name].IsOneShot {
			continue
		}
		if ports := p.field(name, "ports"); len(ports.Content) > 0 {
			r.addWarning(ports.Line, name, "it publishes a port, whose connections bypass SlimFaas and do not wake it; "+
				"remove ports:, and call it through SlimFaas or give it "+function.AnnotationListen)
		}
		line := p.field(name, "labels").Line
		check := p.field(name, "healthcheck")
		hasCheck := len(check.Content) > 0 && decodeStringMap(check)["disable"] != "true"
		r.checkTraefikRouters(p, name)
		if !hasCheck && spec.NeedsPostgresCheck(postgresImage.MatchString(path.Base(p.field(name, "image").Value))) {
			r.addWarning(line, name, function.PostgresCheckWarning+"healthcheck: {test: [CMD, pg_isready, -h, 127.0.0.1]}")
		}
		needsNoCheck := spec.Health != nil && spec.Health.None
		if isNeeded[name] && p.isPrivate(name) && !hasCheck && !needsNoCheck {
			r.addWarning(line, name, "it is a dependency on a private network, so unless its image has a health check, it "+
				"counts as ready as soon as it runs; add a healthcheck:, or for a worker the label "+
				function.AnnotationHealth+`: '{"none": true}'`)
		}
		wakesOtherwise := len(spec.Listen) > 0 || spec.WakeGroup != "" ||
			spec.ReplicasStartAsSoonAsOneFunctionRetrieveARequest
		if databaseImage.MatchString(path.Base(p.field(name, "image").Value)) && !isNeeded[name] && !wakesOtherwise {
			r.addWarning(line, name, "it is a database on which no service in this file depends, so nothing wakes it; "+
				"name it in the depends_on: of its application, and apply that with docker compose up -d --force-recreate")
		}
	}
}

// checkPortChoice warns if SlimFaas has to guess which of several ports serves the calls.
func (r *Report) checkPortChoice(p *composeProject, name string) {
	spec, ports := p.services[name].Spec, p.ports(name)
	isWebServer := slices.Equal(ports, []int{80, 443})
	if spec.Port == 0 && len(ports) > 1 && !isWebServer && !p.isPrivate(name) {
		r.addWarning(p.field(name, "labels").Line, name, fmt.Sprintf("it has the ports %s, and SlimFaas guesses %d; "+
			"name the right one in the label %s", strings.ReplaceAll(strings.Trim(fmt.Sprint(ports), "[]"), " ", ", "),
			spec.ContainerPort(ports), function.AnnotationPort))
	}
}

// checkTraefikRouters warns about each router in a function's labels that leads to its own container.
func (r *Report) checkTraefikRouters(p *composeProject, name string) {
	labels := map[string]string{}
	for key, value := range p.labels(name) {
		labels[strings.ToLower(key)] = strings.ToLower(value) // Traefik ignores the case of keys
	}
	if labels["traefik.enable"] == "false" {
		return
	}
	keys := slices.Sorted(maps.Keys(labels))
	for _, key := range keys {
		parts := strings.Split(key, ".") // traefik.http.routers.NAME.rule
		if len(parts) != 5 || parts[0] != "traefik" || parts[2] != "routers" || parts[4] != "rule" {
			continue
		}
		serviceKey := strings.TrimSuffix(key, "rule") + "service"
		service := strings.TrimSuffix(labels[serviceKey], "@docker")
		prefix := "traefik." + parts[1] + ".services."
		if service != "" {
			prefix += service + "."
		}
		isOwn, hasURL := service == "", false
		for _, other := range keys {
			if strings.HasPrefix(other, prefix) {
				isOwn = true
				hasURL = hasURL || strings.HasSuffix(other, ".loadbalancer.server.url")
			}
		}
		if isOwn && !hasURL {
			r.addWarning(p.field(name, "labels").Line, name, "the Traefik router "+parts[3]+" leads to its container, so "+
				"its requests bypass SlimFaas and do not wake it; route to SlimFaas instead (docs/guides/home-server.md)")
		}
	}
}

// checkClones warns if a function's labels ask for more replicas than Compose creates, and a volume prevents clones.
func (r *Report) checkClones(p *composeProject, name string) {
	spec := p.services[name].Spec
	wanted := spec.ActiveReplicas()
	if scale := spec.Scale; scale != nil && !scale.Suggest && (scale.Target != nil || len(scale.Triggers) > 0) {
		wanted = max(wanted, *cmp.Or(scale.ReplicaMax, new(math.MaxInt)))
	}
	replicas := cmp.Or(mappingValue(p.field(name, "deploy"), "replicas"), p.field(name, "scale")).Value
	created, err := strconv.Atoi(cmp.Or(replicas, "1"))
	allowsSharing := strings.EqualFold(userinput.Unquote(p.labels(name)[function.AnnotationCloneSharedVolumes]), "true")
	if err != nil || wanted <= max(created, 1) || allowsSharing {
		return
	}
	volumes := p.field(name, "volumes")
	for _, entry := range volumes.Content {
		if source := writableSource(entry); source != "" {
			r.addWarning(volumes.Line, name, fmt.Sprintf("it gets none of the clones that its labels ask for, because all "+
				`replicas would write to %s; mount that with :ro, or if sharing it is safe, add the label %s: "true"`,
				source, function.AnnotationCloneSharedVolumes))
			return
		}
	}
}

// writableSource returns the volume or path of an entry of `volumes`, unless it is read-only or anonymous.
func writableSource(entry *yaml.Node) string {
	if entry.Kind == yaml.MappingNode {
		if fields := decodeStringMap(entry); fields["read_only"] != "true" && fields["type"] != "image" {
			return fields["source"]
		}
		return ""
	}
	source, options, hasSource := strings.CutLast(entry.Value, ":")
	if !hasSource || slices.Contains(strings.Split(options, ","), "ro") {
		return ""
	}
	return source
}

// checkOptionalDependencies warns about required: false, which Compose does not record on the container.
func (r *Report) checkOptionalDependencies(p *composeProject, name string) {
	dependsOn := p.field(name, "depends_on")
	for _, dependency := range p.added[name] {
		entry := decodeStringMap(cmp.Or(mappingValue(dependsOn, dependency), &yaml.Node{}))
		if entry["required"] == "false" && entry["condition"] == "service_healthy" {
			r.addWarning(dependsOn.Line, name, "SlimFaas cannot see required: false, so calls wait while "+dependency+
				" is unhealthy; use condition: service_started, and apply that with docker compose up -d --force-recreate")
		}
	}
}

// warnSharedFunctionName warns that two services have the same function name, as when extends copies the label app.
func (r *Report) warnSharedFunctionName(p *composeProject, name, other string) {
	r.addWarning(p.field(name, "labels").Line, name, "it and "+other+" are replicas of one function, "+
		p.functionName(name)+", which other access rules can make private; unless they are interchangeable, "+
		"give each its own label app")
}
