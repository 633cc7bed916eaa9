package main

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"log"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
)

// newStubRelease returns a release whose executables are stubs of a few bytes.
func newStubRelease(t *testing.T) *release {
	t.Helper()
	r := &release{
		version:   "v1.2.3",
		imageRepo: "ghcr.io/slimfaas",
		timestamp: time.Unix(1700000000, 0).UTC(),
		root:      "../..",
		outDir:    t.TempDir(),
		workDir:   t.TempDir(),
	}
	for _, platform := range targets {
		for _, p := range platform.programs {
			bin := r.binDir(platform)
			err := os.MkdirAll(bin, 0o755)
			err = errors.Join(err, os.WriteFile(filepath.Join(bin, filepath.Base(p)), []byte(platform.String()+p), 0o755))
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := os.WriteFile(filepath.Join(r.workDir, libraryLicencesFile), []byte("MPL-2.0"), 0o600); err != nil {
		t.Fatal(err)
	}
	return r
}

// After a push, the registry must have the images under the digests that the Compose file and the Kubernetes
// objects use.
func TestImagesMatchDockerfileAndPublishedDigests(t *testing.T) {
	server := httptest.NewServer(registry.New(registry.Logger(log.New(io.Discard, "", 0))))
	t.Cleanup(server.Close)
	r := newStubRelease(t)
	for _, step := range []func() error{
		func() error { return r.writeImages(t.Context()) },
		func() error { return r.writeDeploymentFiles(t.Context()) },
		func() error {
			r.imageRepo = strings.TrimPrefix(server.URL, "http://") + "/slimfaas"
			return r.pushImages(t.Context())
		},
	} {
		if err := step(); err != nil {
			t.Fatal(err)
		}
	}
	pull := func(reference, arch string) v1.Image {
		t.Helper()
		ref, err := name.ParseReference(reference)
		if err != nil {
			t.Fatal(err)
		}
		index, err := remote.Get(ref, remote.WithPlatform(v1.Platform{OS: "linux", Architecture: arch}))
		if err != nil {
			t.Fatalf("reading the index of %s: %v", reference, err)
		}
		if strings.Contains(string(index.Manifest), "artifactType") {
			t.Errorf("the index of %s is %s, want no artifactType, which a copy can lose", reference, index.Manifest)
		}
		image, err := index.Image()
		if err != nil {
			t.Fatalf("pulling %s for %s: %v", reference, arch, err)
		}
		return image
	}
	for _, file := range []string{"docker-compose.yaml", "slimfaas-kubernetes.yaml"} {
		text, err := os.ReadFile(filepath.Join(r.outDir, file))
		if err != nil {
			t.Fatal(err)
		}
		imageCount := 0
		rewritten := strings.ReplaceAll(string(text), "${SLIMFAAS_REGISTRY:-ghcr.io/slimfaas}", r.imageRepo)
		for line := range strings.Lines(rewritten) {
			if _, image, found := strings.Cut(line, " image: "); found {
				pull(strings.TrimSpace(strings.Replace(image, "ghcr.io/slimfaas", r.imageRepo, 1)), "arm64")
				imageCount++
			}
		}
		if imageCount < 4 {
			t.Errorf("%s names %d images", file, imageCount)
		}
	}

	image := pull(r.imageRepo+"/slimfaas:latest", "arm64")
	config, err := image.ConfigFile()
	if err != nil {
		t.Fatal(err)
	}
	want := v1.Config{
		User:         "0:0",
		Entrypoint:   []string{"/allinone"},
		Volumes:      map[string]struct{}{"/data": {}},
		ExposedPorts: map[string]struct{}{"5000/tcp": {}, "5001/tcp": {}, "9090/tcp": {}, "9091/tcp": {}, "9092/tcp": {}},
		Labels: map[string]string{
			"org.opencontainers.image.title": "SlimFaas", "org.opencontainers.image.licenses": "Apache-2.0",
			"org.opencontainers.image.source": "https://github.com/slimfaas/slimfaas",
		},
		Healthcheck: &v1.HealthConfig{
			Test:        []string{"CMD", "/edge", "health"},
			Interval:    30 * time.Second,
			Timeout:     5 * time.Second,
			StartPeriod: 30 * time.Second,
		},
	}
	if !reflect.DeepEqual(config.Config, want) {
		t.Errorf("the settings are %+v, want %+v", config.Config, want)
	}
	content := mutate.Extract(image)
	defer content.Close()
	var fileListing []string
	for in := tar.NewReader(content); ; {
		header, err := in.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		fileListing = append(fileListing,
			strings.TrimSpace(header.FileInfo().Mode().String()+" "+header.Name+" "+header.Linkname))
		if header.Name == "scaler" {
			if text, _ := io.ReadAll(in); !bytes.Equal(text, []byte("linux_arm64./scaler")) {
				t.Errorf("the scaler for arm64 is %q", text)
			}
		}
	}
	slices.Sort(fileListing)
	if want := []string{
		"-rw-r--r-- LICENSE", "-rw-r--r-- LICENSES-OF-LIBRARIES.txt",
		"-rwxr-xr-x allinone", "-rwxr-xr-x edge", "-rwxr-xr-x queue", "-rwxr-xr-x scaler",
		"Lrwxrwxrwx bin/slimfaas /edge", "Lrwxrwxrwx bin/wget /allinone",
		"drwxr-xr-x bin", "drwxr-xr-x data", "drwxr-xr-x tmp",
	}; !slices.Equal(fileListing, want) {
		t.Errorf("the image has\n%s\nwant\n%s", strings.Join(fileListing, "\n"), strings.Join(want, "\n"))
	}
}

// A release's Kubernetes objects are rendered from the kustomize overlay kubernetes/overlays/demo. A user who
// switches from that overlay to a release must get the same objects, except for the image names.
func TestKubernetesObjectsMatchKubectlKustomize(t *testing.T) {
	if _, err := exec.LookPath("kubectl"); err != nil {
		t.Skip("needs a kubectl on PATH, of whatever package")
	}
	want, err := exec.CommandContext(t.Context(), "kubectl", "kustomize", "../kubernetes/overlays/demo").Output()
	if err != nil {
		t.Fatal(err)
	}
	// Kustomize 5.5 does not know that admission policies have no namespace. The API server ignores the one that it adds.
	policyNamespace := regexp.MustCompile(`(\nkind: ValidatingAdmissionPolicy\w*\nmetadata:\n(?:  .*\n)*?)  namespace: .*\n`)
	want = policyNamespace.ReplaceAll(want, []byte("$1"))
	r := newStubRelease(t)
	r.imageRepo = "slimfaas"
	r.version = "dev"
	// The map gives the tag of each image.
	got, err := r.renderKubernetes(map[string]string{"edge": "dev", "queue": "dev", "scaler": "dev"})
	if err != nil {
		t.Fatal(err)
	}
	// Skip the first line, a title comment that only the release has.
	gotLines, wantLines := strings.Split(got, "\n")[1:], strings.Split(string(want), "\n")
	for i := range min(len(gotLines), len(wantLines)) {
		if gotLines[i] != wantLines[i] {
			t.Fatalf("line %d is %q, want %q", i+1, gotLines[i], wantLines[i])
		}
	}
	if len(gotLines) != len(wantLines) {
		t.Errorf("there are %d lines, want %d", len(gotLines), len(wantLines))
	}
}

func TestReleaseNotesUseNewestUpgradeSteps(t *testing.T) {
	guide, err := os.ReadFile("../../" + upgradeNotesPage)
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := latestChanges(string(guide)); err != nil {
		t.Error(err)
	}
	since, changes, err := latestChanges("# Upgrade\n\n| Another | table |\n\n## From `abc`\n\n" +
		"| [this](docs/overview.svg) | [that](#there) |\n" +
		"| [them](https://example.com/) | [Sibling](docs/reference/queue.md#clocks) |\n\n## From `older`\n\n| Old | Old |\n")
	if err != nil || since != "abc" {
		t.Errorf("since = %q, %v, want abc", since, err)
	}
	want := "| [this](https://h/docs/overview.svg) | [that](https://h/CHANGELOG.md#there) |\n" +
		"| [them](https://example.com/) | [Sibling](https://h/docs/reference/queue.md#clocks) |"
	if got := makeLinksAbsolute(changes, "https://h/"); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestVersionPattern(t *testing.T) {
	for version, valid := range map[string]bool{
		"v0.1.0": true, "v1.20.3-rc.1": true, "0.1.0": false, "v0.1": false, "e122d45": false, "v0.1.0-": false,
		"v0.1.0\n": false,
	} {
		if versionPattern.MatchString(version) != valid {
			t.Errorf("versionPattern.MatchString(%q) = %t, want %t", version, !valid, valid)
		}
	}
}
