package manifest

import (
	"reflect"
	"slices"
)

// ChangedKeys returns the sorted keys outside `functions`, such as "cluster" or "jobs.report", in which m differs
// from old.
func (m *Manifest) ChangedKeys(old *Manifest) (keys []string) {
	before := old.valuesOutsideFunctions()
	for key, value := range m.valuesOutsideFunctions() {
		if !reflect.DeepEqual(value, before[key]) {
			keys = append(keys, key)
		}
		delete(before, key)
	}
	for key := range before {
		keys = append(keys, key)
	}
	slices.Sort(keys)
	return keys
}

// valuesOutsideFunctions leaves out the content of env files, which are read again at every start.
func (m *Manifest) valuesOutsideFunctions() map[string]any {
	values := map[string]any{
		"name": m.Name, "cluster": []any{m.Cluster, m.Says.Stack, m.Says.Nodes}, "processPorts": m.Ports,
		"state.mode": m.State.Ephemeral,
	}
	if m.Says.State {
		values["state.directory"] = m.State.Directory
	}
	for _, j := range m.Jobs {
		if j.EnvironmentFile != "" {
			j.Environment = nil
			j.Configuration.Environments = nil
		}
		values["jobs."+j.Name] = j
	}
	for _, p := range m.Processes {
		if p.EnvironmentFile != "" {
			p.Environment = nil
		}
		p.SkipsWatch = false // it concerns only the watcher, which a reload replaces
		values["processes."+p.Name] = p
	}
	return values
}
