package projects

import (
	"slices"
	"testing"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/shared/function"
)

func TestUpStartsOneMemberOfEachGroup(t *testing.T) {
	t.Parallel()
	gpu0, gpu1 := &function.Group{Name: "gpu0"}, &function.Group{Name: "gpu1"}
	var started []string
	for _, f := range withoutGroupRivals([]manifest.Function{
		{Name: "chat", Spec: function.Specification{DependsOn: []string{"llm"}}},
		{Name: "image", Spec: function.Specification{Group: gpu0}},
		{Name: "llm", Spec: function.Specification{Group: gpu0}},
		{Name: "paint", Spec: function.Specification{DependsOn: []string{"image"}}},
		{Name: "paused", Spec: function.Specification{Group: gpu1}},
		{Name: "tts", Spec: function.Specification{Group: gpu1}},
		{Name: "web"},
	}, func(name string) bool { return name == "paused" }) {
		started = append(started, f.Name)
	}
	if want := []string{"chat", "llm", "tts", "web"}; !slices.Equal(started, want) {
		t.Errorf("started %v, want %v", started, want)
	}
}
