package dataapi

import "testing"

func TestOrdinaryFileNamesAreKept(t *testing.T) {
	t.Parallel()
	for disposition, want := range map[string]string{
		`attachment; filename*=UTF-8''caf%C3%A9(1).pdf`:                    "café(1).pdf",
		`attachment; filename="x.pdf"; filename*=utf-8'fr'l'%C3%A9t%C3%A9`: "l'été",
		`attachment; filename*="UTF-8''a%20b+c*.txt"`:                      "a b+c*.txt",
		`attachment; filename=x; filename*=ISO-8859-1''caf%E9.pdf`:         "café.pdf",
		"attachment; filename=\"caf\xe9.pdf\"":                             "café.pdf",
		"attachment; FileName=caf\xe9 1.pdf":                               "café 1.pdf",
		`attachment; filename=a.txt; filename*=UTF-8''%zz`:                 "a.txt",
		`attachment; filename=a.txt; filename*=KOI8-R''%C1`:                "a.txt",
		`filename="a; b.txt"`:                                              "a; b.txt",
		`attachment filename=a.txt`:                                        "a.txt",
		`attachment; filename="a\"; filename*=UTF-8''b"`:                   `a"; filename*=UTF-8''b`,
		`attachment; name=a`:                                               "",
	} {
		if got := parseFileName(disposition); got != want {
			t.Errorf("%s names %q, want %q", disposition, got, want)
		}
	}
}
