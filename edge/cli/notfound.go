package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// ErrUnknownName is wrapped by the errors for a function or job that does not exist.
var ErrUnknownName = errors.New("not found")

// UnknownFunctionError returns the error for a function that does not exist. It asks the edge which functions this
// caller may see, and suggests the most similar name.
func (e *Edge) UnknownFunctionError(ctx context.Context, name string) error {
	return cmp.Or(e.explainUnknown(name), fmt.Errorf("function %q %w%s; %s lists the functions",
		name, ErrUnknownName, didYouMean(name, e.functionNames(ctx)), e.Suggest.Command("ls", "")))
}

func (e *Edge) unknownJobError(ctx context.Context, name string) error {
	return cmp.Or(e.explainUnknown(name), fmt.Errorf("job %q %w%s; %s lists the jobs",
		name, ErrUnknownName, didYouMean(name, e.jobNames(ctx)), e.Suggest.Command("jobs", "")))
}

// explainUnknown returns the platform's reason why the edge does not know a name, or nil.
func (e *Edge) explainUnknown(name string) error {
	if e.platform == nil {
		return nil
	}
	return e.platform.ExplainUnknown(name)
}

// refusedRunError explains a 404 for a new run. An operator that is not an internal caller can list a private job,
// but not start it. Other external callers cannot list it, and so learn nothing here.
func (e *Edge) refusedRunError(ctx context.Context, name string) error {
	var jobs []jobStatus
	_ = e.DoJSON(ctx, http.MethodGet, "/jobs/status", nil, &jobs) // the list only improves the message
	for _, j := range jobs {
		if strings.EqualFold(j.Name, name) && j.Visibility == "Private" {
			return fmt.Errorf("job %q is private, and this address is not an internal caller; "+
				"set SLIMFAAS_API_KEY to an operator key, or start it in the edge's container, "+
				"as in `docker compose exec slimfaas /edge run %s`", j.Name, j.Name)
		}
	}
	return e.unknownJobError(ctx, name)
}

// functionNames returns the names of the functions that this caller may see. It ignores errors, because the
// names only serve to improve another error message.
func (e *Edge) functionNames(ctx context.Context) (names []string) {
	functions, _ := e.Functions(ctx)
	for _, f := range functions {
		names = append(names, f.Name)
	}
	return names
}

// jobNames is like functionNames, but for jobs.
func (e *Edge) jobNames(ctx context.Context) (names []string) {
	var jobs []jobStatus
	_ = e.DoJSON(ctx, http.MethodGet, "/jobs/status", nil, &jobs)
	for _, j := range jobs {
		names = append(names, j.Name)
	}
	return names
}

// didYouMean returns a suggestion to append to an error message, or "" if none of names is similar to name.
func didYouMean(name string, names []string) string {
	inNamespaces := slices.DeleteFunc(slices.Clone(names), func(n string) bool { return !strings.HasPrefix(n, name+".") })
	// Package userinput has helpers for text that a user typed, such as a misspelled name.
	suggestion := cmp.Or(strings.Join(inNamespaces, " or "), findReplicaOwner(name, names),
		userinput.ClosestMatch(name, names))
	if suggestion == "" || suggestion == name {
		return ""
	}
	return " (did you mean " + suggestion + "?)"
}

// findReplicaOwner returns the longest of names that replicaName is derived from, or "". The replicas of api
// have names such as fn-api-0, api-7d9f8-x2x4z and shop-api-1.
func findReplicaOwner(replicaName string, names []string) (owner string) {
	for _, name := range names {
		if len(name) > len(owner) && strings.Contains("-"+replicaName, "-"+name+"-") {
			owner = name
		}
	}
	return owner
}
