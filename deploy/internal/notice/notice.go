// Package notice defines the log in which the supervisor (the process that runs a local SlimFaas stack)
// reports problems of the user's functions, processes and jobs, such as a SIGKILL after the grace period.
//
// Several projects can share one stack, and each `slimfaas up` prints the lines that concern its own. It
// reads them from a file, because they must still arrive during a shutdown, when the supervisor's API is
// already closed.
package notice

import "strings"

// LogName is the name of the log in the stack's log directory, without its extension.
const LogName = "notices"

// Owner is the function, process or job that a notice is about.
type Owner string

// FunctionOwner returns the Owner of a function's replicas.
func FunctionOwner(name string) Owner { return Owner("function " + name) }

// ProcessOwner returns the Owner of a long-running process of the manifest.
func ProcessOwner(name string) Owner { return Owner("process " + name) }

// JobOwner returns the Owner of a job's runs.
func JobOwner(name string) Owner { return Owner("job " + name) }

// Function returns the name of the function that o is, if it is one.
func (o Owner) Function() (name string, ok bool) { return strings.CutPrefix(string(o), "function ") }

// IsJob reports whether o is a job.
func (o Owner) IsJob() bool { return strings.HasPrefix(string(o), "job ") }

// Format returns the line for a notice, without a line break.
func Format(owner Owner, text string) string {
	return string(owner) + ": " + strings.ReplaceAll(text, "\n", " ")
}

// OwnerOf returns the owner of a line that Format produced.
func OwnerOf(line string) Owner {
	owner, _, _ := strings.Cut(line, ": ")
	return Owner(owner)
}
