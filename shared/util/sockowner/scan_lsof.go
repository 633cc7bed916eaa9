package sockowner

import "time"

// scanLsof has no retry delay, so that one stall does not refuse the callers that follow it.
var scanLsof = lsofRunner{program: "lsof", timeout: 10 * time.Second}

// scanWithLsof is for systems without /proc.
func scanWithLsof(groups []int) owners {
	// The directory of each process is selected too, so that ancestors without a connection are listed.
	out, _ := scanLsof.run("-FgRn", "-iTCP", "-dcwd") // after an error, no connection has an owner
	return ownersAmong(parseLsof(out), groups)
}

func ownersAmong(processes []lsofProcess, groups []int) owners {
	tree := processTree{}
	for _, process := range processes {
		tree[process.pid] = process.links
	}
	found := owners{}
	for _, process := range processes {
		for _, file := range process.files {
			if c, ok := file.conn(); ok {
				found[c] = max(found[c], tree.groupOf(process.pid, groups))
			}
		}
	}
	return found
}
