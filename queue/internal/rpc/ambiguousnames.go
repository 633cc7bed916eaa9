package rpc

import (
	"maps"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/shared/environment"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// maxNameProblems limits each list of names in a health report.
const maxNameProblems = 10

// addNameProblems adds the streams that environments share, and the short names that external callers get 409 for.
func (s *Server) addNameProblems(report *wire.DemandReport) {
	rules := s.config.Table.NamespaceRules()
	if !rules.AreApart {
		return
	}
	events, workers := map[string][]string{}, map[string][]string{}
	for _, entry := range s.config.Table.All() {
		namespace := entry.Record.GetNamespace()
		for _, subscription := range entry.Spec.SubscribeEvents {
			if subscription.Visibility == function.Public {
				events[subscription.Name] = append(events[subscription.Name], namespace)
			}
		}
		if entry.Record.GetKind() == wire.KindWorker && entry.Spec.DefaultVisibility == function.Public {
			name := strings.TrimSuffix(entry.Record.GetName(), "."+namespace)
			workers[name] = append(workers[name], namespace)
		}
	}
	shared, streams := s.streamAPI.NameProblems()
	ambiguous := slices.Concat(findAmbiguous(rules, environment.Published, "event", events), streams,
		findAmbiguous(rules, environment.Called, "job", s.jobs.PublicJobNamespaces()),
		findAmbiguous(rules, environment.Called, "worker", workers))
	report.SharedStreams = shared[:min(len(shared), maxNameProblems)]
	report.AmbiguousNames = ambiguous[:min(len(ambiguous), maxNameProblems)]
}

func findAmbiguous(
	rules environment.Rules, kind environment.Kind, noun string, namespacesByName map[string][]string,
) (names []*wire.NameInNamespaces) {
	for _, name := range slices.Sorted(maps.Keys(namespacesByName)) {
		if _, ambiguous := rules.Resolve(kind, "", namespacesByName[name]); len(ambiguous) > 0 {
			names = append(names, &wire.NameInNamespaces{Noun: noun, Name: name, Namespaces: ambiguous})
		}
	}
	return names
}
