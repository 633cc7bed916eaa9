// Package apiclient talks to the Kubernetes API server for all parts of the driver. It has the REST clients, the
// informers, the classification of errors, and the list of missing permissions.
package apiclient

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"sync"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	autoscalingv1 "k8s.io/api/autoscaling/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	batchv1 "k8s.io/api/batch/v1"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	utilruntime "k8s.io/apimachinery/pkg/util/runtime"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/util/flowcontrol"
)

const (
	// UserAgent names the scaler in requests, as a field manager, and as the source of Events.
	UserAgent = "slimfaas-scaler"
	// RequestTimeout bounds every request except watches.
	RequestTimeout = 10 * time.Second
	// ShortRequestTimeout bounds pings, permission checks and other auxiliary requests.
	ShortRequestTimeout = 3 * time.Second
)

// The scheme registers only the API groups used here. client-go's clientset includes every group, which would
// quadruple the number of packages to compile and account for half of the binary's size.
// It is built on first use, because the executable's other programs do not need it.
var (
	scheme = sync.OnceValue(newScheme)
	// ParameterCodec returns the codec for the options in a request's query.
	ParameterCodec = sync.OnceValue(func() runtime.ParameterCodec { return runtime.NewParameterCodec(scheme()) })
)

func newScheme() *runtime.Scheme {
	s := runtime.NewScheme()
	for _, addToScheme := range []func(*runtime.Scheme) error{
		appsv1.AddToScheme, autoscalingv1.AddToScheme, autoscalingv2.AddToScheme, batchv1.AddToScheme,
		coordinationv1.AddToScheme, corev1.AddToScheme, discoveryv1.AddToScheme,
	} {
		utilruntime.Must(addToScheme(s))
	}
	metav1.AddToGroupVersion(s, schema.GroupVersion{Version: "v1"})
	return s
}

// Client holds a REST client for each API group in use. They share one rate limiter.
type Client struct{ Apps, Core, Autoscaling, Batch, Coordination, Discovery rest.Interface }

// New returns a Client whose requests are bounded by timeout. Clients that watch pass 0 for no timeout.
func New(config *rest.Config, qps float32, burst int, timeout time.Duration) (*Client, error) {
	commonConfig := rest.CopyConfig(config)
	commonConfig.UserAgent = UserAgent
	commonConfig.Timeout = timeout
	commonConfig.RateLimiter = flowcontrol.NewTokenBucketRateLimiter(qps, burst)
	commonConfig.ContentType = runtime.ContentTypeProtobuf
	commonConfig.AcceptContentTypes = runtime.ContentTypeProtobuf + "," + runtime.ContentTypeJSON
	commonConfig.NegotiatedSerializer = serializer.NewCodecFactory(scheme()).WithoutConversion()
	httpClient, err := rest.HTTPClientFor(commonConfig)
	if err != nil {
		return nil, fmt.Errorf("create API server client: %w", err)
	}
	c := &Client{}
	for _, group := range []struct {
		version schema.GroupVersion
		dest    *rest.Interface
	}{
		{corev1.SchemeGroupVersion, &c.Core},
		{appsv1.SchemeGroupVersion, &c.Apps},
		{autoscalingv2.SchemeGroupVersion, &c.Autoscaling},
		{batchv1.SchemeGroupVersion, &c.Batch},
		{coordinationv1.SchemeGroupVersion, &c.Coordination},
		{discoveryv1.SchemeGroupVersion, &c.Discovery},
	} {
		groupConfig := rest.CopyConfig(commonConfig)
		groupConfig.GroupVersion = &group.version
		groupConfig.APIPath = "/apis"
		if group.version.Group == "" {
			groupConfig.APIPath = "/api"
		}
		restClient, err := rest.RESTClientForConfigAndClient(groupConfig, httpClient)
		if err != nil {
			return nil, fmt.Errorf("create client for %s: %w", group.version, err)
		}
		*group.dest = restClient
	}
	return c, nil
}

var (
	// emptyWatchType identifies the already closed watch that client-go returns in place of some errors.
	emptyWatchType = reflect.TypeOf(watch.NewEmptyWatch())
	errNoResponse  = errors.New("connection closed before the API server responded")
)

// ResourceClient lists and watches one resource type in one namespace, or in all if namespace is empty.
type ResourceClient struct {
	Client              rest.Interface
	Resource, Namespace string
	Selector            string // label selector; empty selects everything
}

// Request returns the request that lists the resource.
func (c ResourceClient) Request(o metav1.ListOptions) *rest.Request {
	o.LabelSelector = c.Selector
	return c.Client.Get().NamespaceIfScoped(c.Namespace, c.Namespace != "").Resource(c.Resource).VersionedParams(&o,
		ParameterCodec())
}

func (c ResourceClient) list(ctx context.Context, o metav1.ListOptions) (runtime.Object, error) {
	return c.Request(o).Do(ctx).Get()
}

func (c ResourceClient) watch(ctx context.Context, o metav1.ListOptions) (watch.Interface, error) {
	o.Watch = true
	// Report a watch that cannot be opened. By default client-go retries silently for ten seconds, and
	// returns an empty watch instead of an error if the connection closes or times out before the response.
	events, err := c.Request(o).MaxRetries(0).Watch(ctx)
	if err == nil && reflect.TypeOf(events) == emptyWatchType {
		return nil, errNoResponse
	}
	return events, err
}

// Get reads one object into dest.
func Get(
	ctx context.Context, groupClient rest.Interface, namespace, resource, name string, dest runtime.Object,
) error {
	return groupClient.Get().Namespace(namespace).Resource(resource).Name(name).Do(ctx).Into(dest)
}

// ping checks that the API server responds.
func (c *Client) ping(ctx context.Context) error {
	_, err := c.Core.Get().AbsPath("/version").DoRaw(ctx)
	return err
}
