package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/types"
)

// imageNames are the released images. Each is built from the stage NAME-prebuilt of deploy/Dockerfile.
var imageNames = []string{"edge", "queue", "scaler", "slimfaas", "demo-function"}

// digestsFile lists the digests of the images, in the format of sha256sum.
const digestsFile = "images.txt"

func imageArchiveName(image string) string { return "image-" + image + ".tar" }

// writeImages builds each image for all Linux targets (the platforms that are released), and writes it as an
// OCI archive.
func (r *release) writeImages(context.Context) error {
	builder, err := newImageBuilder(filepath.Join(r.root, "deploy/Dockerfile"), r.timestamp)
	if err != nil {
		return err
	}
	indexes := map[string]v1.ImageIndex{}
	for _, image := range imageNames {
		indexes[image] = mutate.IndexMediaType(empty.Index, types.OCIImageIndex)
	}
	for _, t := range targets {
		if t.goos != "linux" {
			continue
		}
		dir := filepath.Join(r.workDir, t.String())
		if err := r.prepareBuildContext(dir); err != nil {
			return err
		}
		for _, image := range imageNames {
			built, err := builder.buildStage(image+"-prebuilt", dir, t.goarch)
			if err != nil {
				return fmt.Errorf("%s for %s: %w", image, t, err)
			}
			descriptor := v1.Descriptor{Platform: &v1.Platform{OS: t.goos, Architecture: t.goarch}}
			entry := mutate.IndexAddendum{Add: plainImage{built}, Descriptor: descriptor}
			indexes[image] = mutate.AppendManifests(indexes[image], entry)
		}
	}
	var digests strings.Builder
	for _, image := range imageNames {
		digest, err := r.writeImageArchive(image, indexes[image])
		if err != nil {
			return fmt.Errorf("%s: %w", image, err)
		}
		fmt.Fprintf(&digests, "%s  %s/%s\n", digest.Hex, r.imageRepo, image)
	}
	return r.writeText(digestsFile, digests.String())
}

// plainImage has no artifactType in an index. skopeo 1.9 drops that field when it copies an image to another registry,
// and the copy then lacks the digest that our manifests name.
type plainImage struct{ v1.Image }

func (plainImage) ArtifactType() (string, error) { return "", nil }

// prepareBuildContext adds the other files that deploy/Dockerfile copies to dir, which already holds the
// executables of one target.
func (r *release) prepareBuildContext(dir string) error {
	linksDir := filepath.Join(dir, "bin/links")
	err := errors.Join(os.MkdirAll(linksDir, 0o755), os.MkdirAll(filepath.Join(dir, "deploy/images/empty"), 0o755))
	if err == nil {
		// Health checks in users' Compose files call wget, so the all-in-one executable stands in for it.
		err = errors.Join(os.Symlink("/allinone", filepath.Join(linksDir, "wget")),
			os.Symlink("/edge", filepath.Join(linksDir, "slimfaas")))
	}
	// The empty prefix puts the licence files directly in dir.
	for _, file := range r.licenceEntries("") {
		text, readErr := os.ReadFile(file.sourcePath)
		err = errors.Join(err, readErr, os.WriteFile(filepath.Join(dir, file.name), text, 0o644))
	}
	if err != nil {
		return fmt.Errorf("preparing the files of images: %w", err)
	}
	return nil
}

// writeImageArchive writes an image as an OCI archive, and returns its digest.
func (r *release) writeImageArchive(image string, index v1.ImageIndex) (v1.Hash, error) {
	digest, err := index.Digest()
	if err != nil {
		return digest, fmt.Errorf("computing the digest: %w", err)
	}
	dir := filepath.Join(r.workDir, "image-"+image)
	imageLayout, err := layout.Write(dir, empty.Index)
	if err == nil {
		err = imageLayout.AppendIndex(index, layout.WithAnnotations(map[string]string{
			"org.opencontainers.image.ref.name": r.version,
			"io.containerd.image.name":          r.imageRepo + "/" + image + ":" + r.version,
		}))
	}
	if err != nil {
		return digest, fmt.Errorf("writing the image: %w", err)
	}
	// List the files of dir, without a prefix for their names in the archive.
	entries, err := listEntries(r.workDir, "image-"+image, "")
	if err != nil {
		return digest, err
	}
	out, err := os.Create(filepath.Join(r.outDir, imageArchiveName(image)))
	if err != nil {
		return digest, fmt.Errorf("creating the archive: %w", err)
	}
	return digest, errors.Join(writeTar(out, entries, r.timestamp), out.Close(), os.RemoveAll(dir))
}

// pushImages pushes the images to the registry, with the credentials of `docker login`.
func (r *release) pushImages(ctx context.Context) error {
	for _, image := range imageNames {
		dir, err := os.MkdirTemp("", "slimfaas-image-")
		if err != nil {
			return fmt.Errorf("creating a directory for an image: %w", err)
		}
		err = errors.Join(r.pushImage(ctx, image, dir), os.RemoveAll(dir))
		if err != nil {
			return fmt.Errorf("pushing %s: %w", image, err)
		}
	}
	return nil
}

// pushImage unpacks an image's archive into the empty directory tempDir, and pushes it from there.
func (r *release) pushImage(ctx context.Context, image, tempDir string) error {
	if err := extractTar(filepath.Join(r.outDir, imageArchiveName(image)), tempDir); err != nil {
		return err
	}
	index, err := layout.ImageIndexFromPath(tempDir)
	if err != nil {
		return fmt.Errorf("reading the archive: %w", err)
	}
	archiveManifest, err := index.IndexManifest()
	if err != nil || len(archiveManifest.Manifests) != 1 {
		return errors.Join(err, errors.New("the archive does not have one image"))
	}
	index, err = index.ImageIndex(archiveManifest.Manifests[0].Digest)
	if err != nil {
		return fmt.Errorf("reading the image: %w", err)
	}
	tags := []string{r.version}
	if !strings.Contains(r.version, "-") { // a prerelease is not tagged latest
		tags = append(tags, "latest")
	}
	for _, tag := range tags {
		destination, err := name.NewTag(r.imageRepo + "/" + image + ":" + tag)
		if err != nil {
			return fmt.Errorf("naming the image: %w", err)
		}
		err = remote.WriteIndex(destination, index, remote.WithContext(ctx),
			remote.WithAuthFromKeychain(authn.DefaultKeychain))
		if err != nil {
			return fmt.Errorf("writing %s: %w", destination, err)
		}
		fmt.Printf("%s@%s\n", destination, archiveManifest.Manifests[0].Digest)
	}
	return nil
}
