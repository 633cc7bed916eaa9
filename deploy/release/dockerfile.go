package main

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"github.com/moby/buildkit/frontend/dockerfile/instructions"
	"github.com/moby/buildkit/frontend/dockerfile/parser"
)

// builder makes images from stages of a Dockerfile that run nothing: FROM scratch, files and settings. So there is
// one description of our images, and a release needs no Docker.
type builder struct {
	stages []instructions.Stage
	when   time.Time
	layers map[[sha256.Size]byte]v1.Layer // by what is in them: images share them
}

func newBuilder(dockerfile string, when time.Time) (*builder, error) {
	text, err := os.ReadFile(dockerfile)
	if err != nil {
		return nil, fmt.Errorf("reading the Dockerfile: %w", err)
	}
	parsed, err := parser.Parse(bytes.NewReader(text))
	if err != nil {
		return nil, fmt.Errorf("parsing the Dockerfile: %w", err)
	}
	stages, _, err := instructions.Parse(parsed.AST, nil)
	if err != nil {
		return nil, fmt.Errorf("understanding the Dockerfile: %w", err)
	}
	return &builder{stages: stages, when: when, layers: map[[sha256.Size]byte]v1.Layer{}}, nil
}

// image of a stage, with files of the folder that is the build context.
func (b *builder) image(stage, folder, processor string) (v1.Image, error) {
	if stage == "scratch" {
		image := mutate.ConfigMediaType(mutate.MediaType(empty.Image, types.OCIManifestSchema1), types.OCIConfigJSON)
		image, err := mutate.ConfigFile(image, &v1.ConfigFile{
			OS: "linux", Architecture: processor, Created: v1.Time{Time: b.when}, RootFS: v1.RootFS{Type: "layers"},
		})
		if err != nil {
			return nil, fmt.Errorf("beginning an image: %w", err)
		}
		return image, nil
	}
	i, found := instructions.HasStage(b.stages, stage)
	if !found {
		return nil, fmt.Errorf("the Dockerfile has no stage %s, and a release pulls no image", stage)
	}
	image, err := b.image(b.stages[i].BaseName, folder, processor)
	if err != nil {
		return nil, err
	}
	file, err := image.ConfigFile()
	if err != nil {
		return nil, fmt.Errorf("reading the settings of an image: %w", err)
	}
	settings := file.Config.DeepCopy()
	var layers []mutate.Addendum
	for _, c := range b.stages[i].Commands {
		if from, ok := c.(*instructions.CopyCommand); ok {
			more, err := b.copy(from, folder)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", from, err)
			}
			layers = append(layers, more...)
		} else if err := set(settings, c); err != nil {
			return nil, err
		}
	}
	if image, err = mutate.Append(image, layers...); err == nil {
		image, err = mutate.Config(image, *settings)
	}
	if err != nil {
		return nil, fmt.Errorf("putting the image of %s together: %w", stage, err)
	}
	return image, nil
}

// set what a command says about how the image runs.
func set(settings *v1.Config, c instructions.Command) error {
	switch c := c.(type) {
	case *instructions.LabelCommand:
		if settings.Labels == nil {
			settings.Labels = map[string]string{}
		}
		for _, l := range c.Labels {
			settings.Labels[l.Key] = strings.Trim(l.Value, `"`)
		}
	case *instructions.UserCommand:
		settings.User = c.User
	case *instructions.EntrypointCommand:
		settings.Entrypoint = c.CmdLine
	case *instructions.ExposeCommand:
		if settings.ExposedPorts == nil {
			settings.ExposedPorts = map[string]struct{}{}
		}
		for _, port := range c.Ports {
			settings.ExposedPorts[port+"/tcp"] = struct{}{}
		}
	case *instructions.VolumeCommand:
		if settings.Volumes == nil {
			settings.Volumes = map[string]struct{}{}
		}
		for _, v := range c.Volumes {
			settings.Volumes[v] = struct{}{}
		}
	case *instructions.HealthCheckCommand:
		h := c.Health
		settings.Healthcheck = &v1.HealthConfig{
			Test: h.Test, Interval: h.Interval, Timeout: h.Timeout, StartPeriod: h.StartPeriod, Retries: h.Retries,
		}
	default:
		return fmt.Errorf("a release cannot do what the Dockerfile says: %s", c)
	}
	return nil
}

// copy makes a layer of each source.
func (b *builder) copy(c *instructions.CopyCommand, folder string) (layers []mutate.Addendum, err error) {
	if c.From != "" || c.Chmod != "" || len(c.SourceContents) > 0 {
		return nil, errors.New("a release copies files of the build context alone, with the rights that they have")
	}
	owner := 0
	if c.Chown != "" {
		user, group, _ := strings.Cut(c.Chown, ":")
		if owner, err = strconv.Atoi(user); err != nil || group != user {
			return nil, errors.New("--chown takes a number for both user and group here")
		}
	}
	for _, pattern := range c.SourcePaths {
		sources, err := filepath.Glob(filepath.Join(folder, pattern))
		if err != nil || len(sources) == 0 {
			return nil, errors.Join(err, fmt.Errorf("nothing is called %s", pattern))
		}
		for _, source := range sources {
			entries, err := copied(source, strings.TrimPrefix(c.DestPath, "/"), owner)
			if err != nil {
				return nil, err
			}
			layer, err := b.layer(entries)
			if err != nil {
				return nil, err
			}
			history := v1.History{CreatedBy: c.String(), Created: v1.Time{Time: b.when}}
			layers = append(layers, mutate.Addendum{Layer: layer, History: history})
		}
	}
	return layers, nil
}

// copied are the entries that a source becomes: itself, or, of a folder, what is in it.
func copied(source, to string, owner int) (all []entry, err error) {
	info, err := os.Stat(source)
	if err != nil {
		return nil, fmt.Errorf("looking at a file for an image: %w", err)
	}
	if !info.IsDir() {
		name := path.Join(to, filepath.Base(source))
		return []entry{{name: name, from: source, executable: info.Mode()&0o100 != 0, owner: owner}}, nil
	}
	to = strings.TrimSuffix(to, "/")
	if to != "" {
		all = append(all, entry{name: to + "/", owner: owner})
	}
	err = fs.WalkDir(os.DirFS(source), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		e := entry{name: path.Join(to, name), from: filepath.Join(source, name), owner: owner}
		info, err := d.Info()
		switch {
		case err != nil:
			return err
		case d.IsDir():
			e.name, e.from = e.name+"/", ""
		case info.Mode()&fs.ModeSymlink != 0:
			e.from = ""
			if e.link, err = os.Readlink(filepath.Join(source, name)); err != nil {
				return err
			}
		}
		e.executable = info.Mode()&0o100 != 0
		all = append(all, e)
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("reading a folder for an image: %w", err)
	}
	return all, nil
}

// layer with these files; one with the same is there once.
func (b *builder) layer(entries []entry) (v1.Layer, error) {
	var content bytes.Buffer
	if err := writeTar(&content, entries, b.when); err != nil {
		return nil, err
	}
	sum := sha256.Sum256(content.Bytes())
	if b.layers[sum] == nil {
		open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(content.Bytes())), nil }
		layer, err := tarball.LayerFromOpener(open, tarball.WithMediaType(types.OCILayer), tarball.WithCompressedCaching)
		if err != nil {
			return nil, fmt.Errorf("compressing a layer: %w", err)
		}
		b.layers[sum] = layer
	}
	return b.layers[sum], nil
}
