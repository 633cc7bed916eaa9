package compose

import (
	"maps"
	"slices"
	"strings"
)

// Condition is how much a service needs a dependency. Only NeedsReady keeps it waiting for one that has failed.
type Condition int

// Values of Condition, from the weakest.
const (
	NeedsRemembered Condition = iota // only a remembered entry names the dependency
	NeedsStarted
	NeedsReady // service_healthy or service_completed_successfully
)

// Entry is an entry of Compose's depends_on.
type Entry struct {
	Service   string
	Condition Condition
	IsOneShot bool
	// Restarts means that Compose stops the dependent before it replaces the service.
	Restarts bool
}

// ParseDependsOn returns the entries of the label LabelDependsOn.
func ParseDependsOn(label string) (entries []Entry) {
	for text := range strings.SplitSeq(label, ",") {
		service, options, _ := strings.Cut(text, ":")
		condition, restart, _ := strings.Cut(options, ":")
		entry := Entry{
			Service:   service,
			Condition: NeedsReady,
			IsOneShot: condition == "service_completed_successfully",
			Restarts:  restart == "true",
		}
		if condition == "service_started" {
			entry.Condition = NeedsStarted
		}
		if service != "" {
			entries = append(entries, entry)
		}
	}
	return entries
}

// StoppedFor returns the services that Compose has stopped in order to create c.
func (t *Tracker) StoppedFor(c Container) (dependents []Key) {
	if !c.isReplacement {
		return nil
	}
	restartsWithIt := func(entry Entry) bool { return entry.Restarts && entry.Service == c.Service }
	for key, record := range t.dependsOn {
		if key.Project == c.Project && slices.ContainsFunc(record.Entries(), restartsWithIt) {
			dependents = append(dependents, key)
		}
	}
	return dependents
}

// ServicesOf returns the services that entries name.
func ServicesOf(entries []Entry) (services []string) {
	for _, entry := range entries {
		services = append(services, entry.Service)
	}
	return services
}

// DependsOn holds the entries of depends_on that apply to a service, in the format of Compose's label.
type DependsOn struct {
	Label string
	// Remembered has the further entries of replaced containers. With --no-deps, Compose records only those that name a
	// service of the command.
	Remembered string
}

// IsEmpty reports whether there are no entries.
func (r DependsOn) IsEmpty() bool { return r == DependsOn{} }

// Combined returns a label with all entries.
func (r DependsOn) Combined() string { return strings.Trim(r.Label+","+r.Remembered, ",") }

// Entries returns all entries.
func (r DependsOn) Entries() []Entry { return ParseDependsOn(r.Combined()) }

// replacedBy returns the record after a replacement with this label. If the label only lacks entries, they are
// remembered. One that adds an entry comes from an edited file, and applies alone.
func (r DependsOn) replacedBy(label string) DependsOn {
	known, current := ServicesOf(r.Entries()), ServicesOf(ParseDependsOn(label))
	if slices.ContainsFunc(current, func(service string) bool { return !slices.Contains(known, service) }) {
		return DependsOn{Label: label}
	}
	lacking := slices.DeleteFunc(strings.Split(r.Combined(), ","), func(entry string) bool {
		service, _, _ := strings.Cut(entry, ":")
		return slices.Contains(current, service)
	})
	return DependsOn{Label: label, Remembered: strings.Join(lacking, ",")}
}

// dependsOnRecords holds the records by project and Compose service.
type dependsOnRecords map[Key]DependsOn

// updated returns the records that apply with these containers. A service has the label of its newest container that
// has one. It keeps its earlier entries if it was replaced, and loses them if it was created anew, as after a `down`.
func (r dependsOnRecords) updated(containers map[string]*tracked) dependsOnRecords {
	newest := map[Key]*tracked{}
	wasReplaced := map[Key]bool{}
	for _, s := range containers {
		if s.Kind != Service {
			continue
		}
		key := s.Key
		wasReplaced[key] = wasReplaced[key] || s.isReplacement
		if s.dependsOnLabel != "" && (newest[key] == nil || s.createdAt.After(newest[key].createdAt)) {
			newest[key] = s
		}
	}
	updated := dependsOnRecords{}
	for key, record := range r {
		// Without a container, the agent may not have seen the replacement yet.
		if isReplaced, exists := wasReplaced[key]; isReplaced || !exists {
			updated[key] = record.replacedBy("")
		}
	}
	for key, s := range newest {
		updated[key] = updated[key].replacedBy(s.dependsOnLabel)
	}
	return updated
}

// DependsOnOfContainer returns the record of the container with these labels.
func (t *Tracker) DependsOnOfContainer(labels map[string]string) DependsOn {
	if record, ok := t.dependsOn[KeyOf(labels)]; ok {
		return record
	}
	return DependsOn{Label: labels[LabelDependsOn]}
}

// IsOneShot reports whether another service waits for this one to complete.
func (t *Tracker) IsOneShot(service Key) bool {
	awaitsIt := func(entry Entry) bool { return entry.IsOneShot && entry.Service == service.Service }
	for key, record := range t.dependsOn {
		if key.Project == service.Project && slices.ContainsFunc(record.Entries(), awaitsIt) {
			return true
		}
	}
	return false
}

// HasOneShotStep reports whether Compose runs a one-shot service or a pre_start hook before it starts a service.
func (t *Tracker) HasOneShotStep(service Key) bool {
	chain := t.chainOf(service)
	return len(chain.oneShots) > 0 || slices.ContainsFunc(chain.all, func(name string) bool {
		return !t.startSteps[Key{service.Project, name}].HookAt.IsZero()
	})
}

// UpdateDependsOn must follow the appearance or removal of containers, once all are known. It reports whether a
// service's record has changed.
func (t *Tracker) UpdateDependsOn() (hasChanged bool) {
	before := t.dependsOn
	t.dependsOn = before.updated(t.containers)
	return !maps.Equal(before, t.dependsOn)
}

// DependsOn returns the record of a service.
func (t *Tracker) DependsOn(service Key) DependsOn { return t.dependsOn[service] }

// Dependencies returns the services on which a service depends, directly or not.
func (t *Tracker) Dependencies(service Key) []string { return t.chainOf(service).all[1:] }

// awaitedServices lists what Compose waits for before it starts a service.
type awaitedServices struct {
	all      []string // the service itself, and its whole depends_on chain
	oneShots []string
	healthy  []string
}

func (t *Tracker) chainOf(from Key) awaitedServices { return t.followEntries(from, DependsOn.Entries) }

// currentChainOf leaves out the remembered entries, which the file may no longer have.
func (t *Tracker) currentChainOf(from Key) awaitedServices {
	return t.followEntries(from, func(r DependsOn) []Entry { return ParseDependsOn(r.Label) })
}

func (t *Tracker) followEntries(from Key, entriesOf func(DependsOn) []Entry) awaitedServices {
	awaited := awaitedServices{all: []string{from.Service}}
	for i := 0; i < len(awaited.all); i++ {
		for _, entry := range entriesOf(t.dependsOn[Key{from.Project, awaited.all[i]}]) {
			if entry.IsOneShot {
				awaited.oneShots = append(awaited.oneShots, entry.Service)
			} else if entry.Condition == NeedsReady {
				awaited.healthy = append(awaited.healthy, entry.Service)
			}
			if !slices.Contains(awaited.all, entry.Service) {
				awaited.all = append(awaited.all, entry.Service)
			}
		}
	}
	return awaited
}
