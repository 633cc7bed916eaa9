package engine

import (
	"encoding/json"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/moby/moby/api/types/container"
)

// newClientThatGets returns a client whose engine gives the same response to everything but pings.
func newClientThatGets(t *testing.T, status int, body any) *Client {
	t.Helper()
	return newClientOf(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/_ping" {
			w.WriteHeader(status)
			json.NewEncoder(w).Encode(body)
		}
	})
}

// Callers use these four sections without checking for nil.
func TestInspectionMustBeComplete(t *testing.T) {
	t.Parallel()
	sections := func() map[string]struct{} {
		return map[string]struct{}{"Config": {}, "HostConfig": {}, "State": {}, "NetworkSettings": {}}
	}
	if _, err := newClientThatGets(t, http.StatusOK, sections()).InspectContainer(t.Context(), "shop"); err != nil {
		t.Errorf("error with all sections = %v, want nil", err)
	}
	for missing := range sections() {
		body := sections()
		delete(body, missing)
		_, err := newClientThatGets(t, http.StatusOK, body).InspectContainer(t.Context(), "shop")
		if want := "response is incomplete"; !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("error without %s = %v, want it to contain %q", missing, err, want)
		}
	}
}

func TestMissingContainerIsNoFailure(t *testing.T) {
	t.Parallel()
	for status, wantError := range map[int]bool{http.StatusNotFound: false, http.StatusInternalServerError: true} {
		e := newClientThatGets(t, status, nil)
		found, err := e.InspectContainer(t.Context(), "shop")
		if (err != nil) != wantError {
			t.Errorf("status %d: error of InspectContainer() = %v, want an error: %t", status, err, wantError)
		}
		if found != nil {
			t.Errorf("status %d: InspectContainer() = %+v, want nil", status, found)
		}
		if err := e.RemoveContainer(t.Context(), "shop"); (err != nil) != wantError {
			t.Errorf("status %d: RemoveContainer() = %v, want an error: %t", status, err, wantError)
		}
	}
}

func TestFailedListIsNotEmptyList(t *testing.T) {
	t.Parallel()
	if list, err := newClientThatGets(t, http.StatusInternalServerError, nil).ListByLabels(t.Context(), "a"); err == nil {
		t.Errorf("ListByLabels() = %v, want an error", list)
	}
}

func TestCreationFallsBackAndCleansUp(t *testing.T) {
	t.Parallel()
	const create, inspectImage, connect, remove = "POST create", "GET json", "POST connect", "DELETE shop"
	for _, c := range []struct {
		name, fallbackImage string
		statuses            []int // of the first responses; later ones have 200
		want                []string
		wantError           bool
	}{
		{"created", "shop:1", nil, []string{create, connect}, false},
		{"image gone", "shop:1", []int{404, 404}, []string{create, inspectImage, create, connect}, false},
		{"image gone without a fallback", "", []int{404}, []string{create}, true},
		{"something else gone", "shop:1", []int{404}, []string{create, inspectImage}, true},
		{"name taken", "shop:1", []int{409}, []string{create}, true},
		{"second network gone", "", []int{201, 404}, []string{create, connect, remove}, true},
	} {
		var mu sync.Mutex
		var got []string
		e := newClientOf(t, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/_ping" {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			if len(got) < len(c.statuses) {
				w.WriteHeader(c.statuses[len(got)])
			}
			got = append(got, r.Method+" "+path.Base(r.URL.Path))
			fmt.Fprint(w, `{"Id": "shop"}`)
		})
		spec := &ContainerSpec{FallbackImage: c.fallbackImage, ExtraNetworks: []string{"back"}}
		spec.Options.Config = &container.Config{Image: "sha256:old"}
		if _, err := e.CreateContainer(t.Context(), spec); (err != nil) != c.wantError {
			t.Errorf("%s: error = %v, want an error: %t", c.name, err, c.wantError)
		}
		mu.Lock()
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: requests = %q, want %q", c.name, got, c.want)
		}
		mu.Unlock()
	}
}
