package testcalls

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestFindFollowsHelpersMethodsAndTables(t *testing.T) {
	dir := t.TempDir()
	for name, source := range map[string]string{
		"a_test.go": `package a
			func TestDirect(t *T)       { kit.Skip(t) }
			func TestInSubtest(t *T)    { t.Run("", func(t *T) { kit.Skip(t) }) }
			func TestByHelper(t *T)     { outer(t) }
			func TestByMethod(t *T)     { fixture{}.check(t) }
			func TestByTable(t *T)      { cases[0](t) }
			func FuzzSecondName(f *F)   { kit.Limit(f) }
			func TestOtherPackage(t *T) { t.Skip() }
			func TestUnrelated(t *T)    { kit.Other(t) }`,
		"helpers_test.go": `package a
			var cases = []func(*T){inner}
			func outer(t *T)           { inner(t) }
			func inner(t *T)           { outer(t); kit.Skip(t) }
			func (fixture) check(t *T) { kit.Skip(t) }`,
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(source), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	got, err := Find(dir, "kit.Skip", "kit.Limit")
	if err != nil {
		t.Fatalf("Find failed: %v", err)
	}
	want := []string{"FuzzSecondName", "TestByHelper", "TestByMethod", "TestByTable", "TestDirect", "TestInSubtest"}
	if !slices.Equal(got, want) {
		t.Errorf("Find = %q, want %q", got, want)
	}
}
