package up

import (
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/deploy/internal/detect"
	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/shared/util/lazyregexp"
	"github.com/slimfaas/slimfaas/shared/wire"
)

var (
	// databasePattern matches a command line that ends by running a well-known server without HTTP.
	databasePattern = lazyregexp.MustCompile(`(?:^|;|&&|\n)\s*(?:exec\s+)?(?:\S*/)?` +
		`(?:redis-server|valkey-server|memcached|postgres|mysqld|mariadbd|mongod)(?: [^;&\n]*)?\s*$`)
	portReferencePattern = lazyregexp.MustCompile(`\{port\}|\$\{?PORT\b`)
)

func isDatabase(f manifest.Function) bool {
	return databasePattern.MatchString(formatCommand(f.Command))
}

// seemsPortless reports whether f is declared like a worker: it has no health check, and names no port or host.
func seemsPortless(f manifest.Function) bool {
	return f.Health.None && f.DebugURL == "" && f.Spec.Port == 0 && len(f.Spec.Listen) == 0 &&
		len(f.Spec.Hosts)+len(f.Spec.HostPaths) == 0 && !portReferencePattern.MatchString(formatCommand(f.Command))
}

// withoutUnusableURLs removes the HTTP addresses from the urls of a function that does not serve HTTP.
func withoutUnusableURLs(f manifest.Function, urls []string) []string {
	if isDatabase(f) || seemsPortless(f) {
		return slices.DeleteFunc(slices.Clone(urls), isHTTPURL)
	}
	return urls
}

// printWithheldURLs prints the addresses of a function that seemed portless, once it turns out to listen.
func (s *session) printWithheldURLs(w *wire.LocalWorkload, tracker *statusTracker) {
	if tracker.hasListened || !slices.ContainsFunc(w.Replicas, func(r wire.LocalReplica) bool { return r.Port != 0 }) {
		return
	}
	tracker.hasListened = true
	for _, f := range s.app.manifest.Functions {
		if s.assignedName(f.Name) == w.Name && seemsPortless(f) && !isDatabase(f) {
			urls := s.urlsOf(f)
			s.printer.printf("%s is at %s", w.Name, strings.Join(urls, " and "))
		}
	}
}

// watchHints returns a line that names the functions that keep running their old code after an edit, if there are any.
func (s *session) watchHints() []string {
	var names []string
	for _, f := range s.app.manifest.Functions {
		isEdited := f.DebugURL == "" && !f.SkipsWatch && !isDatabase(f)
		if !s.watchFiles && isEdited && !detect.ReloadsItself(manifest.Expand(f.Dir, 0, 0), formatCommand(f.Command)) {
			names = append(names, s.assignedName(f.Name))
		}
	}
	if len(names) == 0 {
		return nil
	}
	return []string{"to apply code edits to " + strings.Join(names, ", ") + " as you save, use `slimfaas up --watch`"}
}
