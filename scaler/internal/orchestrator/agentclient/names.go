package agentclient

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/wire"
)

var _ orchestrator.NameKeeper = (*Driver)(nil)

// SettleClaim implements orchestrator.NameKeeper.
func (d *Driver) SettleClaim(ctx context.Context, function string, granted bool) error {
	claim := wire.LocalClaim{Function: function, Granted: granted}
	return d.callJSON(ctx, http.MethodPost, wire.LocalPathSettleClaim, claim, &struct{}{})
}

// ReleaseName implements orchestrator.NameKeeper.
func (d *Driver) ReleaseName(ctx context.Context, name, to string) (project string, err error) {
	var result wire.LocalRelease
	err = d.callJSON(ctx, http.MethodPost, wire.LocalPathReleaseName, wire.LocalRelease{Name: name, Project: to}, &result)
	return result.Project, err
}

// Vanished implements orchestrator.NameKeeper.
func (d *Driver) Vanished(ctx context.Context) ([]orchestrator.VanishedFunction, error) {
	var listed []wire.LocalVanished
	err := d.callJSON(ctx, http.MethodGet, wire.LocalPathVanished, nil, &listed)
	functions := make([]orchestrator.VanishedFunction, 0, len(listed))
	for _, f := range listed {
		functions = append(functions, orchestrator.VanishedFunction(f))
	}
	return functions, err
}

// callJSON sends a request and decodes its response. A route that the agent lacks, as the local supervisor lacks those
// about names, yields orchestrator.ErrNotFound.
func (d *Driver) callJSON(ctx context.Context, method, path string, body, result any) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	var encoded bytes.Buffer
	if body != nil {
		if err := json.NewEncoder(&encoded).Encode(body); err != nil {
			return fmt.Errorf("encode the request for %s: %w", path, err)
		}
	}
	request, err := d.newRequest(ctx, method, path, &encoded)
	if err != nil {
		return err
	}
	response, err := d.client.Do(request)
	if err != nil {
		return fmt.Errorf("%w: %w", orchestrator.ErrUnreachable, err)
	}
	defer response.Body.Close()
	decoder := json.NewDecoder(io.LimitReader(response.Body, maxEventBytes))
	switch response.StatusCode {
	case http.StatusOK:
		return decoder.Decode(result)
	case http.StatusNotFound:
		return orchestrator.ErrNotFound
	}
	var failure wire.LocalScaled
	_ = decoder.Decode(&failure) // the status is reported instead
	return errors.New(cmp.Or(failure.Error, response.Status))
}
