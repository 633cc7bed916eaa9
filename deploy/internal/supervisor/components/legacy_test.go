package components

import (
	"slices"
	"testing"
)

func TestLegacySettingNames(t *testing.T) {
	t.Parallel()
	got := legacySettingNames("| `QUEUE_DATA_DIR` | text | `/data` | Unlike QUEUE_URL. | `Data__Dir` |\n")
	if want := []string{"QUEUE_DATA_DIR", "Data__Dir"}; !slices.Equal(got, want) {
		t.Errorf("legacySettingNames() = %q, want %q", got, want)
	}
}
