package job

import (
	"fmt"
	"maps"
	"slices"

	"k8s.io/apimachinery/pkg/api/resource"
)

// Resources are quantities as Kubernetes writes them, such as cpu 100m and memory 100Mi.
type Resources struct {
	Requests map[string]string `json:"Requests,omitempty"`
	Limits   map[string]string `json:"Limits,omitempty"`
}

func defaultResources() *Resources {
	return &Resources{Requests: map[string]string{"cpu": "100m", "memory": "100Mi"}, Limits: map[string]string{"cpu": "100m", "memory": "100Mi"}}
}

func (r *Resources) check() error {
	for _, part := range []struct {
		name       string
		quantities map[string]string
	}{{"Requests", r.Requests}, {"Limits", r.Limits}} {
		for _, name := range slices.Sorted(maps.Keys(part.quantities)) {
			quantity, err := resource.ParseQuantity(part.quantities[name])
			if err != nil || quantity.Sign() < 0 {
				return wrong("Resources."+part.name+"."+name, part.quantities[name], "a quantity of Kubernetes, such as 500m or 256Mi")
			}
		}
	}
	return nil
}

// Bounds are the limits of memory in bytes and of processors in billionths of one, as Docker counts them; 0: no limit. A nil r has none.
func (r *Resources) Bounds() (memory, nanoCPUs int64, err error) {
	if r == nil {
		return 0, 0, nil
	}
	for name, text := range r.Limits {
		quantity, err := resource.ParseQuantity(text)
		if err != nil {
			return 0, 0, fmt.Errorf("the limit %s %q: %w", name, text, err)
		}
		switch name {
		case "memory":
			memory = quantity.Value()
		case "cpu":
			nanoCPUs = quantity.ScaledValue(resource.Nano)
		}
	}
	return memory, nanoCPUs, nil
}

// cut is what was asked for, each part of it at most what the configuration has. What the configuration does not name cannot be asked for.
func (r *Resources) cut(asked *Resources) *Resources {
	return &Resources{Requests: least(r.Requests, asked.Requests), Limits: least(r.Limits, asked.Limits)}
}

func least(most, asked map[string]string) map[string]string {
	result := maps.Clone(most)
	for name, bound := range most {
		if want, ok := asked[name]; ok {
			quantity, limit := resource.MustParse(want), resource.MustParse(bound) // both were checked
			if quantity.Cmp(limit) <= 0 {
				result[name] = want
			}
		}
	}
	return result
}
