package job

import (
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// ListedNames returns a function that converts a job's stored name to the one that users see: NAME.NAMESPACE while
// another namespace has a job of that name, and otherwise NAME.
func ListedNames(catalog *wire.JobConfigure) func(storedName string) string {
	if catalog.GetBinding() == nil {
		return func(storedName string) string { return storedName }
	}
	namespaces := map[string][]string{}
	for _, config := range catalog.GetJobs() {
		name := job.ShortName(config.GetName())
		namespaces[name] = append(namespaces[name], config.GetNamespace())
	}
	return func(storedName string) string {
		name := job.ShortName(storedName)
		namespace := job.NamespaceOf(catalog.GetBinding(), storedName)
		for _, other := range namespaces[name] {
			if other != namespace {
				return job.QualifiedName(name, namespace)
			}
		}
		return name
	}
}

// Add adds other to c.
func (c *Counts) Add(other Counts) {
	for i, n := range other.counterFields() {
		*c.counterFields()[i] += *n
	}
}
