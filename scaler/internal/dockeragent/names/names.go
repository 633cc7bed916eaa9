// Package names decides under which names the services of Compose projects are functions or jobs, and which service
// has a host name or an edge port.
//
// Every service has a qualified name, such as app.wiki, and at most one project has the short name, app. The queue
// stores calls under the function's name, so that name never changes while the function serves calls. Its other name
// is an alias. The package does no I/O.
//
// A project keeps its short names while it is down. A new service can take one that has no container and nothing
// stored. If several services claim one entry of SlimFaas/Host, or one port of SlimFaas/Listen, three rules choose:
//
//  1. A name or port that never had an owner goes to the service with the oldest container.
//  2. Otherwise it passes only to a running container, and only while its owner is absent. An owner is absent if its
//     containers or its project directory are gone, or if it has lost the label.
//  3. An owner that returns within 24 hours gets it back.
//
// The agent records the owners of names in names.json, and those of host names and ports in owners.json.
package names

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
)

// maxEntries is the size beyond which the services that have been gone longest are forgotten.
const maxEntries = 10_000

// jobPrefix is job.FunctionKeyPrefix, which a pure package cannot import.
const jobPrefix = "job/"

// maxJobNameLength is the longest name that job.ParseName accepts.
const maxJobNameLength = 30

// standalone takes the place of the project for a container that Compose did not create.
const standalone = "docker"

// Service identifies a service, whichever containers it has.
type Service struct {
	Project   string `json:"project"`
	ShortName string `json:"shortName"` // both names of a job start with jobPrefix
}

// IsJob reports whether the service is a job rather than a function.
func (s Service) IsJob() bool { return strings.HasPrefix(s.ShortName, jobPrefix) }

// ProjectName returns the project as users write it.
func (s Service) ProjectName() string { return cmp.Or(s.Project, standalone) }

// Role is a service's relation to its short name.
type Role string

// Values of Role.
const (
	Owner      Role = "owner"      // the short name is its function's name
	AliasOwner Role = "aliasOwner" // it got the short name later, as an alias
	Pending    Role = "pending"    // it is new, and becomes the owner if the absent owner has nothing stored
	Duplicate  Role = "duplicate"  // it has only its qualified name
)

// Entry is what is remembered of a service. Its JSON is a stored format.
type Entry struct {
	Service
	QualifiedName string    `json:"qualifiedName"`
	Role          Role      `json:"role"`
	GoneAt        time.Time `json:"goneAt,omitzero"` // zero while it has a container
	// Remedy says how to bring the service back. It is set if the service was asleep when it was last seen.
	Remedy string `json:"remedy,omitempty"`
	// Hosts and Ports are how earlier releases stored its addresses. See Owners.Import.
	Hosts []string `json:"hosts,omitempty"`
	Ports []int    `json:"ports,omitempty"`
}

// FunctionName returns the name under which the service is listed and its calls are stored.
func (e *Entry) FunctionName() string {
	if e.Role == Owner {
		return e.ShortName
	}
	return e.QualifiedName
}

// Alias returns the function's other name, or "".
func (e *Entry) Alias() string {
	switch {
	case e.Role == Owner && e.Project != "":
		return e.QualifiedName
	case e.Role == AliasOwner:
		return e.ShortName
	}
	return ""
}

// Exists reports whether the service has a container.
func (e *Entry) Exists() bool { return e.GoneAt.IsZero() }

// Registry holds the services that exist or have existed.
type Registry map[Service]*Entry

// Entries returns copies of all entries, sorted by qualified name.
func (r Registry) Entries() []Entry {
	entries := make([]Entry, 0, len(r))
	for _, e := range r {
		entries = append(entries, *e)
	}
	slices.SortFunc(entries, func(a, b Entry) int { return cmp.Compare(a.QualifiedName, b.QualifiedName) })
	return entries
}

// holder returns the service to which a short or qualified name belongs, or nil.
func (r Registry) holder(name string) *Entry {
	for _, e := range r {
		hasShortName := e.Role == Owner || e.Role == AliasOwner
		if e.QualifiedName == name || (hasShortName && e.ShortName == name) {
			return e
		}
	}
	return nil
}

// Add records that a service has a container. Only a service that was never seen may claim the name of an absent
// owner, so a name does not pass between two that have existed together.
func (r Registry) Add(s Service, namespace string) {
	r.forgetOldest()
	holder := r.holder(s.ShortName)
	if e := r[s]; e != nil {
		e.GoneAt = time.Time{}
		switch holder {
		case nil: // the name was released
			e.Role = AliasOwner
		case e:
			r.denyClaims(s.ShortName)
		}
		return
	}
	e := &Entry{Service: s, QualifiedName: r.qualify(s, namespace), Role: Duplicate}
	switch {
	case holder == nil:
		e.Role = Owner
	case !holder.Exists() && holder.ShortName == s.ShortName:
		e.Role = Pending
	}
	r[s] = e
}

// qualify returns an unused qualified name. It avoids name.namespace, which already stands for the short name.
func (r Registry) qualify(s Service, namespace string) string {
	name := s.qualifiedName("")
	for n := 2; r.holder(name) != nil || name == s.ShortName || name == s.ShortName+"."+namespace; n++ {
		name = s.qualifiedName("-" + strconv.Itoa(n))
	}
	return name
}

// qualifiedName joins the short name, the project and suffix. A job's name has no dots and a maximum length.
func (s Service) qualifiedName(suffix string) string {
	project := strings.ToLower(s.ProjectName())
	if !s.IsJob() {
		return strings.TrimRight(s.ShortName+"."+project, "-") + suffix
	}
	name := s.ShortName + "--" + project
	maxLength := len(jobPrefix) + maxJobNameLength - len(suffix)
	return name[:min(len(name), maxLength)] + suffix
}

func (r Registry) forgetOldest() {
	if len(r) <= maxEntries {
		return
	}
	if gone := slices.DeleteFunc(slices.Collect(maps.Values(r)), (*Entry).Exists); len(gone) > 0 {
		delete(r, slices.MinFunc(gone, func(a, b *Entry) int { return a.GoneAt.Compare(b.GoneAt) }).Service)
	}
}

func (r Registry) denyClaims(shortName string) {
	for _, e := range r {
		if e.ShortName == shortName && e.Role == Pending {
			e.Role = Duplicate
		}
	}
}

// Settle ends the claim of the named function, if it has one.
func (r Registry) Settle(function string, granted bool) {
	e := r.holder(function)
	if e == nil || e.Role != Pending {
		return
	}
	e.Role = Duplicate
	if !granted {
		return
	}
	if holder := r.holder(e.ShortName); holder != nil {
		r.takeShortName(holder)
	}
	e.Role = Owner
}

// takeShortName leaves the short name of holder without an owner.
func (r Registry) takeShortName(holder *Entry) {
	r.denyClaims(holder.ShortName)
	if holder.Role == AliasOwner { // calls may be stored under its qualified name
		holder.Role = Duplicate
		return
	}
	delete(r, holder.Service)
}

// ErrNotOwned means that no project has a short name.
var ErrNotOwned = errors.New("no project has this short name")

// Release takes a short name from its absent owner and gives it to the project to, or else to the only project that
// has such a service. It returns that project, or "" if the name goes to the next service that appears.
func (r Registry) Release(shortName, to string) (project string, err error) {
	holder := r.holder(shortName)
	if holder == nil || holder.ShortName != shortName {
		return "", ErrNotOwned
	}
	if holder.Exists() {
		return "", fmt.Errorf("the project %s still has a container for it; remove that first", holder.ProjectName())
	}
	var next *Entry
	var projects []string
	for _, e := range r {
		if e.ShortName == shortName && e.Exists() && (to == "" || to == e.ProjectName()) {
			next = e
			projects = append(projects, e.ProjectName())
		}
	}
	slices.Sort(projects)
	switch {
	case len(projects) > 1:
		return "", fmt.Errorf("the projects %s have such a service; choose one with --to", strings.Join(projects, ", "))
	case next == nil && to != "":
		return "", fmt.Errorf("the project %q has no such service; start it first", to)
	}
	r.takeShortName(holder)
	if next == nil {
		return "", nil
	}
	next.Role = AliasOwner
	return next.ProjectName(), nil
}
