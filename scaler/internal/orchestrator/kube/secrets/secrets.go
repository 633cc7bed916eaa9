// Package secrets reads and writes the Secrets that hold the certificates of an installation.
package secrets

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
)

// Store accesses the Secrets in the scaler's own namespace.
type Store struct {
	api       rest.Interface
	namespace string
}

// NewStore returns a Store for namespace.
func NewStore(client *apiclient.Client, namespace string) *Store {
	return &Store{
		api:       client.Core,
		namespace: namespace,
	}
}

// Secret reads a Secret in the scaler's own namespace. found is false if it does not exist. Pass
// resourceVersion to ReplaceSecret.
func (s *Store) Secret(
	ctx context.Context, name string,
) (data map[string][]byte, resourceVersion string, found bool, err error) {
	var secret corev1.Secret
	err = apiclient.Get(ctx, s.api, s.namespace, "secrets", name, &secret)
	switch {
	case apierrors.IsNotFound(err):
		return nil, "", false, nil
	case err != nil:
		return nil, "", false, fmt.Errorf("read the Secret %s/%s: %w", s.namespace, name, err)
	}
	return secret.Data, secret.ResourceVersion, true, nil
}

// CreateSecret creates a Secret in the scaler's own namespace. created is false if it already exists.
func (s *Store) CreateSecret(ctx context.Context, name string, data map[string][]byte) (created bool, err error) {
	err = s.api.Post().Namespace(s.namespace).Resource("secrets").Body(
		newSecret(name, "", data)).Do(ctx).Error()
	switch {
	case apierrors.IsAlreadyExists(err):
		return false, nil
	case err != nil:
		return false, fmt.Errorf("create the Secret %s/%s: %w", s.namespace, name, err)
	}
	return true, nil
}

// ReplaceSecret replaces a Secret's data. It fails if the Secret has changed since resourceVersion was read.
func (s *Store) ReplaceSecret(ctx context.Context, name, resourceVersion string, data map[string][]byte) error {
	err := s.api.Put().Namespace(s.namespace).Resource("secrets").Name(name).Body(
		newSecret(name, resourceVersion, data)).Do(ctx).Error()
	if err != nil {
		return fmt.Errorf("replace the Secret %s/%s: %w", s.namespace, name, err)
	}
	return nil
}

func newSecret(name, resourceVersion string, data map[string][]byte) *corev1.Secret {
	return &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{
			Name:            name,
			ResourceVersion: resourceVersion,
			Labels: map[string]string{
				"app.kubernetes.io/name": "slimfaas", "app.kubernetes.io/part-of": "slimfaas",
			},
		},
		Type: corev1.SecretTypeOpaque,
		Data: data,
	}
}
