package workload

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// HostRules restricts which namespaces may use which host names (SlimFaas/Host). With the zero value, each
// name goes to the first function that claims it.
type HostRules struct {
	rules []hostRule
}

type hostRule struct{ namespace, pattern string }

// ParseHostRules parses items such as team-a=*.a.example.com. A leading star matches one or more labels.
func ParseHostRules(items []string) (HostRules, error) {
	var rules HostRules
	for _, item := range items {
		namespace, hostText, _ := strings.Cut(item, "=")
		namespace = strings.TrimSpace(namespace)
		pattern, ok := userinput.Host(hostText)
		if !ok || namespace == "" || strings.ContainsAny(namespace, " ;,") {
			return rules, fmt.Errorf("%q: expected namespace=host, as in team-a=*.a.example.com or team-b=shop.example.com",
				item)
		}
		rules.rules = append(rules.rules, hostRule{namespace, pattern})
	}
	return rules, nil
}

// refusalReason returns why a namespace may not use a host, or "" if it may. A namespace with rules may use
// only its own hosts. Any other may use hosts that no rule covers. A wildcard requires permission for every
// name that it matches.
func (r HostRules) refusalReason(namespace, host string) string {
	hasOwnRules, conflictingRule := false, ""
	for _, rule := range r.rules {
		switch covers := rule.pattern == host || function.WildcardMatchesHost(rule.pattern, host); {
		case covers && rule.namespace == namespace:
			return ""
		case rule.namespace == namespace:
			hasOwnRules = true
		case covers || function.WildcardMatchesHost(host, rule.pattern):
			conflictingRule = rule.pattern + " to the namespace " + rule.namespace
		}
	}
	switch {
	case conflictingRule != "":
		return "SCALER_HOSTS assigns " + conflictingRule
	case hasOwnRules:
		return "SCALER_HOSTS does not assign it to the namespace " + namespace
	}
	return ""
}

// assignHosts removes the entries of SlimFaas/Host that a function may not use: because the rules or the
// orchestrator forbid it, another function owns the entry, or another namespace uses the host name. Functions under one
// host name share cookies and an origin in browsers, so they must trust each other. Each removal becomes a warning, and
// the function stays reachable by its other names and under /function/.
//
// previousOwners and the result map entries (host names, with or without a path) to the functions that own them.
// An owner keeps its entry, since otherwise any older function could take it. A free entry goes to the oldest
// function that claims it. Previews come after all other functions, even as owners, and after reservations.
func (r HostRules) assignHosts(
	functions map[string]*Function, previousOwners map[string]string, reserved reservedHosts,
) (owners map[string]string) {
	claimants := oldestFirst(functions, func(f *Function) bool { return len(f.Spec.Hosts)+len(f.Spec.HostPaths) > 0 })
	owners = map[string]string{}
	namespaceByHost := map[string]string{}
	// tryAssign gives an entry to f, or returns the reason why f cannot have it.
	tryAssign := func(f *Function, entry function.HostPath) (reason string) {
		host := entry.Host
		if reason := cmp.Or(r.refusalReason(f.Namespace, host), f.RefusedHosts[entry.String()]); reason != "" {
			return reason
		}
		if owner := cmp.Or(owners[entry.String()], f.Name); owner != f.Name {
			return "it belongs to " + owner + whyItOwns(functions[owner], f)
		}
		if namespace, isUsed := namespaceByHost[host]; isUsed && namespace != f.Namespace {
			return "the namespace " + namespace + " uses " + host + ", and functions that share a host must be in one namespace"
		}
		if reason := reserved.refusalReason(f, host, previousOwners[entry.String()] == f.Name); reason != "" {
			return reason
		}
		owners[entry.String()], namespaceByHost[host] = f.Name, f.Namespace
		return ""
	}
	// A refusal is reported below.
	for _, turn := range []struct{ isPreview, onlyOwners bool }{{false, true}, {false, false}, {true, true}} {
		for _, f := range claimants {
			for _, entry := range f.Spec.HostEntries() {
				if f.IsInPreview() == turn.isPreview && (!turn.onlyOwners || previousOwners[entry.String()] == f.Name) {
					tryAssign(f, entry)
				}
			}
		}
	}
	for _, f := range claimants {
		var keptEntries []function.HostPath
		var warnings []string
		for _, entry := range f.Spec.HostEntries() {
			reason := tryAssign(f, entry)
			if reason != "" {
				warnings = append(warnings,
					fmt.Sprintf("%s: the name %q is ignored: %s", function.AnnotationHost, entry, reason))
				continue
			}
			keptEntries = append(keptEntries, entry)
		}
		if len(warnings) == 0 {
			continue
		}
		updated, spec := *f, *f.Spec
		spec.SetHostEntries(keptEntries)
		updated.Spec, updated.Warnings = &spec, append(slices.Clone(f.Warnings), warnings...)
		updated.LostHosts = warnings
		functions[f.Name] = &updated
	}
	return owners
}

// reservedHosts maps the names and wildcards that functions outside the previews use, or used when they vanished, to
// those functions. It is nil until it has been read from the queue.
type reservedHosts map[string]string

// SetReservedHosts takes the host names that were reserved outside the previews, with their functions.
func (s *Set) SetReservedHosts(owners map[string]string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reservedHosts = reservedHosts{}
	maps.Copy(s.reservedHosts, owners)
	s.invalidateSnapshot()
}

// refusalReason returns why a preview's function may not use a name or wildcard, or "". A name under a reserved
// wildcard is allowed, because the previews' domain often is one.
func (r reservedHosts) refusalReason(f *Function, host string, isOwner bool) string {
	switch {
	case !f.IsInPreview():
		return ""
	case r == nil && !isOwner:
		return "the scaler has yet to read the reserved host names from the queue"
	}
	names := []string{host}
	if strings.HasPrefix(host, "*") {
		names = slices.Sorted(maps.Keys(r))
	}
	for _, name := range names {
		owner, isReserved := r[name]
		isCovered := name == host || function.WildcardMatchesHost(host, name)
		if isReserved && isCovered && !strings.HasSuffix(owner, "."+f.Namespace) {
			return name + " is reserved for " + owner + ", which is no preview; if it will not return, run " +
				wire.Suggester{}.Command("hosts", "release", name)
		}
	}
	return ""
}

// HostReports returns the host names of the functions that have some, or have lost some, by the key of their workload.
func (v *Snapshot) HostReports() map[string]orchestrator.HostReport {
	reports := map[string]orchestrator.HostReport{}
	for _, f := range v.Functions {
		var served []string
		for _, entry := range f.Spec.HostEntries() {
			served = append(served, entry.String())
		}
		if len(served)+len(f.LostHosts) > 0 {
			reports[f.Key] = orchestrator.HostReport{Served: strings.Join(served, ", "), Lost: strings.Join(f.LostHosts, "; ")}
		}
	}
	return reports
}

// whyItOwns ends the sentence that tells a claimant who has a host name or port.
func whyItOwns(owner, claimant *Function) string {
	if claimant.IsInPreview() && !owner.IsInPreview() {
		return ", which is no preview"
	}
	return ", which had it first"
}

// ignoredHosts returns the IgnoredHosts of winner after it has displaced loser, a workload of the same name. Edges
// refuse these hosts, so those that loser could not have had are left out.
func (r HostRules) ignoredHosts(winner, loser *Function) []string {
	hosts := slices.Concat(winner.IgnoredHosts, loser.IgnoredHosts)
	for _, entry := range loser.Spec.HostEntries() {
		if r.refusalReason(loser.Namespace, entry.Host) == "" {
			hosts = append(hosts, entry.Host)
		}
	}
	slices.Sort(hosts)
	return slices.Compact(hosts)
}

// oldestFirst returns the functions for which include returns true, in order of creation.
func oldestFirst(functions map[string]*Function, include func(*Function) bool) []*Function {
	var selected []*Function
	for _, f := range functions {
		if include(f) {
			selected = append(selected, f)
		}
	}
	slices.SortFunc(selected, func(a, b *Function) int {
		return cmp.Or(a.createdAt().Compare(b.createdAt()), cmp.Compare(a.Name, b.Name))
	})
	return selected
}
