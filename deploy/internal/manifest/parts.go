package manifest

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/typed"
)

// Parts are what a manifest brings to a stack: all but what it says about the stack itself. They are written as JSON for a supervisor that may be
// of another release, so a member keeps its name and its meaning.
type Parts struct {
	Functions []Function `json:"Functions"`
	Jobs      []Job      `json:"Jobs"`
	Processes []Process  `json:"Processes"`
}

// Parts of the manifest.
func (m *Manifest) Parts() Parts {
	return Parts{Functions: m.Functions, Jobs: m.Jobs, Processes: m.Processes}
}

// ReadParts reads what was written as JSON. inherits are the variables that all processes inherit.
// Its EDGE_CORS_ALLOW_ORIGIN and EDGE_OWN_HOSTS become annotations of the functions.
func ReadParts(text []byte, inherits []string) (Parts, error) {
	var p Parts
	if err := json.Unmarshal(text, &p); err != nil {
		return p, fmt.Errorf("reading functions, jobs and processes: %w", err)
	}
	exceptions, err := originAnnotations(inherits)
	if err != nil {
		return p, err
	}
	for i := range p.Functions {
		f := &p.Functions[i]
		if !functionName.MatchString(f.Name) || len(f.Command) == 0 && f.DebugURL == "" {
			return p, fmt.Errorf("reading functions, jobs and processes: %q cannot be a function", f.Name)
		}
		f.Annotations = withDefaults(f.Annotations, exceptions)
		f.Spec, _ = function.Parse(f.Name, f.Annotations) // who wrote it was told what is wrong
		f.Inherits = inherits
	}
	for i := range p.Jobs {
		if len(p.Jobs[i].Command) == 0 {
			return p, fmt.Errorf("reading functions, jobs and processes: %q cannot be a job", p.Jobs[i].Name)
		}
		p.Jobs[i].Inherits = inherits
	}
	for i := range p.Processes {
		if !processName.MatchString(p.Processes[i].Name) || len(p.Processes[i].Command) == 0 {
			return p, fmt.Errorf("reading functions, jobs and processes: %q cannot be a process", p.Processes[i].Name)
		}
		p.Processes[i].Inherits = inherits
	}
	return p, nil
}

// Rename gives functions, jobs and processes other names, also where another of them needs a function. The names are given as they were written.
func (p *Parts) Rename(functions, jobs, processes map[string]string) {
	needs := func(names []string) []string {
		names = slices.Clone(names)
		for i, name := range names {
			names[i] = called(functions, name)
		}
		return names
	}
	for i := range p.Functions {
		f := &p.Functions[i]
		f.Name = called(functions, f.Name)
		if len(f.Spec.DependsOn) > 0 {
			f.Annotations[function.AnnotationDependsOn] = strings.Join(needs(f.Spec.DependsOn), ",")
		}
		f.Spec, _ = function.Parse(f.Name, f.Annotations)
	}
	for i := range p.Jobs {
		j := &p.Jobs[i]
		j.Name, j.Configuration.DependsOn = called(jobs, j.Name), needs(j.Configuration.DependsOn)
	}
	for i := range p.Processes {
		p.Processes[i].Name = called(processes, p.Processes[i].Name)
	}
}

func called(names map[string]string, name string) string {
	if other := names[name]; other != "" {
		return other
	}
	return name
}

// WithHost gives a function of a local stack the host name NAME.localhost beside its own: pages with absolute links need one. Browsers find such
// names on this machine by themselves.
func (f Function) WithHost() Function {
	host := LocalHost(f.Name)
	if host == "" || slices.Contains(f.Spec.Hosts, host) {
		return f
	}
	f.Annotations = withLocalHost(f.Name, f.Annotations)
	f.Spec, _ = function.Parse(f.Name, f.Annotations)
	return f
}

// withLocalHost returns a copy of a function's annotations whose SlimFaas/Host also lists NAME.localhost.
func withLocalHost(name string, annotations map[string]string) map[string]string {
	all := withDefaults(annotations, nil)
	if host := LocalHost(name); host != "" {
		// The list is written anew, because it may be quoted or a JSON array.
		hosts := typed.List(all[function.AnnotationHost], nil)
		all[function.AnnotationHost] = strings.Join(append(hosts, host), ",")
	}
	return all
}

// LocalHost is the host name of a function on its own machine; empty: its name cannot be part of one.
func LocalHost(name string) string {
	name = strings.ReplaceAll(name, "_", "-")
	if strings.Trim(name, "-") != name {
		return ""
	}
	return name + ".localhost"
}

// FunctionName says whether a function can have a name.
func FunctionName(name string) bool {
	return functionName.MatchString(name) && function.ValidName(name)
}
