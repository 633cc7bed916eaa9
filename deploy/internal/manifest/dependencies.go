package manifest

import (
	"fmt"
	"path/filepath"
	"slices"

	"github.com/slimfaas/slimfaas/shared/function"
)

// warnOfJobDependencies adds a warning for each entry of DependsOn that names a job, and no function, of the manifest.
func (b *manifestBuilder) warnOfJobDependencies(m *Manifest, tree *node) {
	check := func(section, dependent string, dependencies []string) {
		for _, name := range dependencies {
			isJob := slices.ContainsFunc(m.Jobs, func(j Job) bool { return j.Name == name || "job/"+j.Name == name })
			if !isJob || slices.ContainsFunc(m.Functions, func(f Function) bool { return f.Name == name }) {
				continue
			}
			m.Warnings = append(m.Warnings, b.problemAt(tree.get(section).get(dependent).get("annotations"),
				section+"."+dependent, fmt.Sprintf("%s lists %s, which is a job, so %s neither starts it nor waits for it; "+
					"run the job with `slimfaas run`, or put its command before that of %[3]s",
					function.AnnotationDependsOn, name, dependent)))
		}
	}
	for _, f := range m.Functions {
		check("functions", f.Name, f.Spec.DependsOn)
	}
	for _, j := range m.Jobs {
		dependencies := slices.Clone(j.Configuration.DependsOn)
		for _, schedule := range j.Configuration.Schedules {
			dependencies = append(dependencies, schedule.DependsOn...)
		}
		slices.Sort(dependencies)
		check("jobs", j.Name, slices.Compact(dependencies))
	}
}

// warnOfUncheckedPostgres adds a warning for each PostgreSQL that would get connections before it is ready.
func (b *manifestBuilder) warnOfUncheckedPostgres(m *Manifest, tree *node) {
	isServer := func(word string) bool { return filepath.Base(word) == "postgres" }
	for _, f := range m.Functions {
		isPostgres := slices.ContainsFunc(f.Command, isServer) // it often follows a wrapper
		hasCheck := len(f.HealthCommand) > 0 || (!f.Guessed && f.Health.Path != "")
		if !hasCheck && f.Spec.NeedsPostgresCheck(isPostgres) {
			m.Warnings = append(m.Warnings, b.problemAt(tree.get("functions").get(f.Name), "functions."+f.Name,
				function.PostgresCheckWarning+`health: {command: [pg_isready, -h, 127.0.0.1, -p, "{port}"]}`))
		}
	}
}
