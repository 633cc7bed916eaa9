package manifest

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// Parts are the functions, jobs and processes of a manifest, without the settings of SlimFaas itself.
// `slimfaas up` sends them as JSON to the supervisor, the background process that runs them. It may be of
// another release, so fields must keep their JSON names and meanings.
type Parts struct {
	Functions []Function `json:"Functions"`
	Jobs      []Job      `json:"Jobs"`
	Processes []Process  `json:"Processes"`
	// UpArgs are the arguments, except --name, with which `slimfaas up` has read the parts. Advice repeats them.
	UpArgs []string `json:"UpArgs,omitempty"`
}

// Parts returns the functions, jobs and processes of the manifest.
func (m *Manifest) Parts() Parts {
	return Parts{Functions: m.Functions, Jobs: m.Jobs, Processes: m.Processes}
}

// DecodeParts decodes and validates Parts from JSON. inheritedEnv is the environment that their processes
// inherit, and is stored in the Inherits field of each. Its EDGE_CORS_ALLOW_ORIGIN (allowed web origins) and
// EDGE_OWN_HOSTS (further host names of SlimFaas) become annotations of the functions that do not set their
// own.
func DecodeParts(text []byte, inheritedEnv []string) (Parts, error) {
	var p Parts
	if err := json.Unmarshal(text, &p); err != nil {
		return p, fmt.Errorf("reading functions, jobs and processes: %w", err)
	}
	defaultAnnotations, err := corsAndHostAnnotations(inheritedEnv)
	if err != nil {
		return p, err
	}
	for i := range p.Functions {
		f := &p.Functions[i]
		if !functionNamePattern.MatchString(f.Name) || (len(f.Command) == 0 && f.DebugURL == "") {
			return p, fmt.Errorf("reading functions, jobs and processes: invalid function %q", f.Name)
		}
		f.Annotations = withDefaults(f.Annotations, defaultAnnotations)
		// Spec is the parsed form of the annotations. Problems in them are ignored, because `slimfaas up`,
		// which sent the parts, has already reported them.
		f.Spec, _ = function.Parse(f.Name, f.Annotations)
		f.Inherits = inheritedEnv
	}
	for i := range p.Jobs {
		if len(p.Jobs[i].Command) == 0 {
			return p, fmt.Errorf("reading functions, jobs and processes: invalid job %q", p.Jobs[i].Name)
		}
		p.Jobs[i].Inherits = inheritedEnv
	}
	for i := range p.Processes {
		if !processNamePattern.MatchString(p.Processes[i].Name) || len(p.Processes[i].Command) == 0 {
			return p, fmt.Errorf("reading functions, jobs and processes: invalid process %q", p.Processes[i].Name)
		}
		p.Processes[i].Inherits = inheritedEnv
	}
	return p, nil
}

// Rename renames functions, jobs and processes, and updates the references to renamed functions. Each map
// goes from the declared name to the new one.
func (p *Parts) Rename(functions, jobs, processes map[string]string) {
	for i := range p.Functions {
		f := &p.Functions[i]
		f.Name = newNameOf(functions, f.Name)
		maps.Copy(f.Annotations, renameRefs(&f.Spec, functions)) // the scaler reads the annotations
		f.Spec, _ = function.Parse(f.Name, f.Annotations)
	}
	for i := range p.Jobs {
		j := &p.Jobs[i]
		j.Name = newNameOf(jobs, j.Name)
		renameRefs(&j.Configuration, functions)
	}
	for i := range p.Processes {
		p.Processes[i].Name = newNameOf(processes, p.Processes[i].Name)
	}
}

// IsUntrusted reports whether the function's replicas must be external callers.
func (f Function) IsUntrusted() bool { return f.Spec.DefaultTrust != function.Trusted }

// SetProjectURLs sets the ProjectURL of untrusted functions to untrustedURL, and that of the others and of jobs to url.
func (p *Parts) SetProjectURLs(url, untrustedURL string) {
	for i := range p.Functions {
		f := &p.Functions[i]
		f.ProjectURL = url
		if f.IsUntrusted() {
			f.ProjectURL = untrustedURL
		}
	}
	for i := range p.Jobs {
		p.Jobs[i].ProjectURL = url
	}
}

// newNameOf returns the new name that names maps name to, or name itself if it is not renamed.
func newNameOf(names map[string]string, name string) string {
	if newName := names[name]; newName != "" {
		return newName
	}
	return name
}

// WithHost returns f with NAME.localhost added to its hosts. Web pages with absolute links need a host of
// their own, and browsers resolve such names to loopback without configuration.
func (f Function) WithHost() Function {
	host := LocalhostName(f.Name)
	if host == "" || f.Spec.TCPOnly || slices.Contains(f.Spec.Hosts, host) {
		return f
	}
	f.AddedHost = host
	f.Annotations = annotationsWithLocalhostName(f.Name, f.Annotations)
	f.Spec, _ = function.Parse(f.Name, f.Annotations)
	return f
}

// annotationsWithLocalhostName returns a copy of a function's annotations whose SlimFaas/Host also lists
// NAME.localhost, unless the function has only TCP ports.
func annotationsWithLocalhostName(name string, annotations map[string]string) map[string]string {
	// Without defaults, this only copies the map.
	merged := withDefaults(annotations, nil)
	spec, _ := function.Parse(name, annotations)
	if host := LocalhostName(name); host != "" && !spec.TCPOnly {
		// The list is parsed and joined again, because it may be quoted or a JSON array. With nil, SplitList
		// treats every semicolon as a separator.
		hosts := userinput.SplitList(merged[function.AnnotationHost], nil)
		merged[function.AnnotationHost] = strings.Join(append(hosts, host), ",")
	}
	return merged
}

// LocalhostName returns NAME.localhost for a function, or "" if its name cannot be part of a host name.
func LocalhostName(name string) string {
	name = strings.ReplaceAll(name, "_", "-")
	if strings.Trim(name, "-") != name {
		return ""
	}
	return name + ".localhost"
}

// IsValidFunctionName reports whether a function may have this name.
func IsValidFunctionName(name string) bool {
	return functionNamePattern.MatchString(name) && function.ValidName(name)
}
