package engine

import (
	"context"
	"fmt"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/image"
	"github.com/moby/moby/client"
)

// inspectImage returns the details of a local image, or nil if it is not present.
func (e *Client) inspectImage(ctx context.Context, name string) (*image.InspectResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
	defer cancel()
	result, err := e.API().ImageInspect(ctx, name)
	if errdefs.IsNotFound(err) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("inspecting the image %s: %w", name, err)
	}
	return &result.InspectResponse, nil
}

// InspectImageOr is like inspectImage, but tries fallback, unless that is empty, if there is no such image.
func (e *Client) InspectImageOr(ctx context.Context, name, fallback string) (*image.InspectResponse, error) {
	found, err := e.inspectImage(ctx, name)
	if found != nil || err != nil || fallback == "" {
		return found, err
	}
	return e.inspectImage(ctx, fallback)
}

// lacksImage reports whether the engine is known not to have an image.
func (e *Client) lacksImage(ctx context.Context, name string) bool {
	found, err := e.inspectImage(ctx, name)
	return found == nil && err == nil
}

// PullImage pulls an image from its registry, without credentials.
func (e *Client) PullImage(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, pullTimeout)
	defer cancel()
	progress, err := e.API().ImagePull(ctx, name, client.ImagePullOptions{})
	if err != nil {
		return err
	}
	return progress.Wait(ctx)
}
