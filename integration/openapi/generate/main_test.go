package main

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
)

const repositoryRoot = "../../.."

func TestMismatchesBetweenCodeAndDescriptionsFailGeneration(t *testing.T) {
	surface, err := exec.CommandContext(t.Context(), filepath.Join(cluster.Bin(), "edge"), "surface").Output()
	if err != nil {
		t.Fatal(err)
	}
	for wantError, change := range map[string]func(*descriptions){
		"route GET /ws has no description": func(d *descriptions) {
			for i, section := range d.Sections {
				if section.Name == "Workers" {
					d.Sections[i].Operations = nil
				}
			}
		},
		"operation GET /gone is described, but the edge has no such route": func(d *descriptions) {
			d.Sections[0].Operations[0].Route = "GET /gone"
		},
		"field CallStatus.Tries has no description": func(d *descriptions) {
			delete(d.Schemas["CallStatus"].Fields, "Tries")
		},
		"field CallStatus.Gone is described, but": func(d *descriptions) {
			d.Schemas["CallStatus"].Fields["Gone"] = "Removed."
		},
		"type shared/api/data.TableUsage has no description": func(d *descriptions) { delete(d.Schemas, "TableUsage") },
		"query parameter tail has no description": func(d *descriptions) {
			delete(d.Parameters, "tail")
			delete(d.Parameters, "messageTail")
		},
		"header ETag has no description": func(d *descriptions) { delete(d.Headers, "ETag") },
		// The code spells this type without its prefix.
		"problem type uri-too-long has no description": func(d *descriptions) { delete(d.Problems, "uri-too-long") },
		"problem type gone is described, but the code does not use it": func(d *descriptions) {
			d.Problems["gone"] = d.Problems["stale"]
		},
	} {
		t.Run(wantError, func(t *testing.T) {
			t.Parallel()
			described, err := loadDescriptions()
			if err != nil {
				t.Fatal(err)
			}
			change(described)
			_, err = generateFiles(repositoryRoot, parseRoutes(string(surface)), described)
			if err == nil || !strings.Contains(err.Error(), wantError) {
				t.Errorf("got error %v", err)
			}
		})
	}
}
