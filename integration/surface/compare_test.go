package surface

import (
	"encoding/json"
	"slices"
	"testing"
)

func TestCompareReportsDifferences(t *testing.T) {
	t.Parallel()
	listed := Read(`# remark
		flag edge ls --json | no value
		route GET /a | everybody
		route GET /b | everybody
		setting edge X | number, 1`)
	removed, err := ReadRemoved("route GET /b | everybody # nobody called it\nroute GET /c | everybody # it is /d")
	if err != nil {
		t.Fatal(err)
	}
	current := Read("flag edge ls --json | no value\nroute GET /c | everybody\nsetting edge X | number, 2\n")
	diff := Compare(listed, removed, current)
	want := []string{"route GET /a: is gone", `setting edge X: was "number, 1", is "number, 2"`}
	if !slices.Equal(diff.Gone, want) {
		t.Errorf("gone: %q, want %q", diff.Gone, want)
	}
	if want := []string{"setting edge X | number, 2"}; !slices.Equal(diff.New, want) {
		t.Errorf("new: %q, want %q", diff.New, want)
	}
	if want := []string{"route GET /c | everybody"}; !slices.Equal(diff.Revived, want) {
		t.Errorf("revived: %q, want %q", diff.Revived, want)
	}
	if _, err := ReadRemoved("route GET /b | everybody"); err == nil {
		t.Error("a removal without a reason was accepted")
	}
}

func TestCheckReportsUndeclaredJSON(t *testing.T) {
	t.Parallel()
	// Each line declares a path and its type. "sometimes" marks an optional field, and "{}" the values of a
	// map.
	schemas := ParseSchemas(Read(`json GET /x [].Name | text
		json GET /x [].At | text or null
		json GET /x [].Why | text, sometimes
		json GET /x [].Of | array
		json GET /x [].Of[].N | number
		json GET /x [].Raw | anything
		json GET /x [].By | object, sometimes
		json GET /x [].By{} | number`))
	for _, c := range []struct {
		response string
		want     []string
	}{
		{`[]`, nil},
		{`[{"Name":"a","At":null,"Of":[{"N":1}],"Raw":{"b":[null]},"By":{"x":1}}]`, nil},
		{`[{"Name":"a","At":null,"Of":null,"Raw":1}]`, []string{"GET /x answers [].Of, which is null and has to be array"}},
		{`[{"Name":1,"At":"b","Of":[{}],"Raw":1}]`, []string{
			"GET /x answers [].Name, which is number and has to be text", "GET /x answers [].Of[], which lacks the member N",
		}},
		{`[{"At":"b","Of":[],"Raw":1,"New":1}]`, []string{
			"GET /x answers [], which lacks the member Name", "GET /x answers [].New, which no program lists",
		}},
	} {
		var value any
		if err := json.Unmarshal([]byte(c.response), &value); err != nil {
			t.Fatal(err)
		}
		if got := schemas.Check("GET /x", "", value); !slices.Equal(got, c.want) {
			t.Errorf("%s: %q, want %q", c.response, got, c.want)
		}
	}
}
