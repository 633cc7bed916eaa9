package job

import (
	"fmt"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/shared/util/lazyregexp"
	"github.com/slimfaas/slimfaas/shared/wire"
)

var (
	cronJobNamePattern = lazyregexp.MustCompile(`^[a-z0-9]([a-z0-9-]{0,50}[a-z0-9])?$`)
	referencePattern   = lazyregexp.MustCompile(`^[a-z0-9_-]{1,52}(\.[a-z0-9_-]{1,63})?$`)
)

// CheckCronJobName returns an error if a Kubernetes CronJob of this name cannot be a job.
func CheckCronJobName(name string) error {
	if !cronJobNamePattern.MatchString(name) {
		return fmt.Errorf("the CronJob %q never runs as a job: give it a name of up to 52 lowercase letters, digits and "+
			"inner hyphens, without a dot", abbreviate(name))
	}
	return nil
}

// ParseReference is like ParseName, but also accepts the name of any CronJob that can be a job, and NAME.NAMESPACE.
func ParseReference(text string) (string, error) {
	if reference := strings.ToLower(text); referencePattern.MatchString(reference) {
		return reference, nil
	}
	_, err := ParseName(text)
	return "", fmt.Errorf("%w, or on Kubernetes a CronJob's NAME or NAME.NAMESPACE", err)
}

// ShortName returns a job's name without its namespace.
func ShortName(name string) string {
	short, _, _ := strings.Cut(name, ".")
	return short
}

// QualifiedName returns NAME.NAMESPACE. It replaces a namespace that name already has.
func QualifiedName(name, namespace string) string { return ShortName(name) + "." + namespace }

// RelativeName returns the short name of a job in the namespace base, and the qualified name of any other.
func RelativeName(name, namespace, base string) string {
	if namespace == base {
		return ShortName(name)
	}
	return QualifiedName(name, namespace)
}

// NamespaceOf returns the namespace of the job whose runs and schedules the queue stores under storedName.
func NamespaceOf(binding *wire.JobBinding, storedName string) string {
	if _, namespace, isQualified := strings.Cut(storedName, "."); isQualified {
		return namespace
	}
	names := binding.GetNames()
	if i, _ := slices.BinarySearch(names, storedName+"."); i < len(names) && ShortName(names[i]) == storedName {
		return names[i][len(storedName)+1:]
	}
	return binding.GetOwnNamespace()
}

// StoredName returns the name under which the queue stores the runs and schedules of a job.
func StoredName(binding *wire.JobBinding, name, namespace string) string {
	return RelativeName(name, namespace, NamespaceOf(binding, ShortName(name)))
}

// ListedNames returns a function that converts a job's stored name to the one that users see: NAME.NAMESPACE while
// another namespace has a job of that name, and otherwise NAME.
func ListedNames(catalog *wire.JobConfigure) func(storedName string) string {
	if catalog.GetBinding() == nil {
		return func(storedName string) string { return storedName }
	}
	namespaces := map[string][]string{}
	for _, config := range catalog.GetJobs() {
		name := ShortName(config.GetName())
		namespaces[name] = append(namespaces[name], config.GetNamespace())
	}
	return func(storedName string) string {
		name := ShortName(storedName)
		namespace := NamespaceOf(catalog.GetBinding(), storedName)
		for _, other := range namespaces[name] {
			if other != namespace {
				return QualifiedName(name, namespace)
			}
		}
		return name
	}
}
