package function

import "testing"

func TestOnlyAWrittenHostIsOwn(t *testing.T) {
	const added = "shop.localhost"
	for _, tc := range []struct {
		annotation, addedHost string
		want                  bool
	}{
		{"", "", false},
		{"shop.example.com", "", true},
		{added, "", true},
		{added, added, false},
		{"shop.example.com," + added, added, true},
	} {
		annotations := map[string]string{AnnotationFunction: "true"}
		if tc.annotation != "" {
			annotations[AnnotationHost] = tc.annotation
		}
		spec, _ := Parse("shop", annotations)
		spec.SetAddedHost(tc.addedHost, annotations)
		if spec.HasOwnHost != tc.want {
			t.Errorf("%q of which %q was added: HasOwnHost is %v", tc.annotation, tc.addedHost, spec.HasOwnHost)
		}
	}
}
