package surface_test

import (
	"encoding/json"
	"slices"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/surface"
)

type nestedStruct struct {
	Count  int `json:",omitempty"`
	Parent *response
}

type embeddedStruct struct{ Name string }

type response struct {
	embeddedStruct
	ID           string `json:"id"`
	Since        *time.Time
	OptionalFlag *bool `json:"left,omitempty"`
	Inner        []nestedStruct
	Labels       map[string]string
	Raw          json.RawMessage
	Hidden       int `json:"-"`
	secret       int
}

func TestDescribeJSONListsFieldsAsEncoded(t *testing.T) {
	t.Parallel()
	lines := surface.DescribeJSON("json GET /x", []response{{secret: 1}})
	want := []string{
		"json GET /x [].Name | text",
		"json GET /x [].id | text",
		"json GET /x [].Since | text or null",
		"json GET /x [].left | true/false, sometimes",
		"json GET /x [].Inner | array",
		"json GET /x [].Inner[].Count | number, sometimes",
		"json GET /x [].Inner[].Parent | object or null",
		"json GET /x [].Labels | object",
		"json GET /x [].Labels{} | text",
		"json GET /x [].Raw | anything",
	}
	if !slices.Equal(lines, want) {
		t.Errorf("got\n%q\nwant\n%q", lines, want)
	}
}
