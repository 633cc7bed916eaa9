package kube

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

// The scheme registers only the API groups used here. client-go's clientset includes every group, which would
// quadruple the number of packages to compile and account for half of the binary's size.
// It is built on first use, because the executable's other programs do not need it.
var (
	scheme         = sync.OnceValue(newScheme)
	parameterCodec = sync.OnceValue(func() runtime.ParameterCodec { return runtime.NewParameterCodec(scheme()) })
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

// client holds a REST client for each API group in use. They share one rate limiter.
type client struct{ apps, core, autoscaling, batch, coordination, discovery rest.Interface }

// newClient returns a client whose requests are bounded by timeout. Clients that watch pass 0 for no timeout.
func newClient(config *rest.Config, qps float32, burst int, timeout time.Duration) (*client, error) {
	commonConfig := rest.CopyConfig(config)
	commonConfig.UserAgent = userAgent
	commonConfig.Timeout = timeout
	commonConfig.RateLimiter = flowcontrol.NewTokenBucketRateLimiter(qps, burst)
	commonConfig.ContentType = runtime.ContentTypeProtobuf
	commonConfig.AcceptContentTypes = runtime.ContentTypeProtobuf + "," + runtime.ContentTypeJSON
	commonConfig.NegotiatedSerializer = serializer.NewCodecFactory(scheme()).WithoutConversion()
	httpClient, err := rest.HTTPClientFor(commonConfig)
	if err != nil {
		return nil, fmt.Errorf("create API server client: %w", err)
	}
	c := &client{}
	for _, group := range []struct {
		version schema.GroupVersion
		dest    *rest.Interface
	}{
		{corev1.SchemeGroupVersion, &c.core},
		{appsv1.SchemeGroupVersion, &c.apps},
		{autoscalingv2.SchemeGroupVersion, &c.autoscaling},
		{batchv1.SchemeGroupVersion, &c.batch},
		{coordinationv1.SchemeGroupVersion, &c.coordination},
		{discoveryv1.SchemeGroupVersion, &c.discovery},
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

// resourceClient lists and watches one resource type in one namespace, or in all if namespace is empty.
type resourceClient struct {
	client              rest.Interface
	resource, namespace string
	selector            string // label selector; empty selects everything
}

func (c resourceClient) request(o metav1.ListOptions) *rest.Request {
	o.LabelSelector = c.selector
	return c.client.Get().NamespaceIfScoped(c.namespace, c.namespace != "").Resource(c.resource).VersionedParams(&o,
		parameterCodec())
}

func (c resourceClient) list(ctx context.Context, o metav1.ListOptions) (runtime.Object, error) {
	return c.request(o).Do(ctx).Get()
}

func (c resourceClient) watch(ctx context.Context, o metav1.ListOptions) (watch.Interface, error) {
	o.Watch = true
	// Report a watch that cannot be opened. By default client-go retries silently for ten seconds, and
	// returns an empty watch instead of an error if the connection closes or times out before the response.
	events, err := c.request(o).MaxRetries(0).Watch(ctx)
	if err == nil && reflect.TypeOf(events) == emptyWatchType {
		return nil, errNoResponse
	}
	return events, err
}

func (c *client) get(
	ctx context.Context, groupClient rest.Interface, namespace, resource, name string, dest runtime.Object,
) error {
	return groupClient.Get().Namespace(namespace).Resource(resource).Name(name).Do(ctx).Into(dest)
}

// ping checks that the API server responds.
func (c *client) ping(ctx context.Context) error {
	_, err := c.core.Get().AbsPath("/version").DoRaw(ctx)
	return err
}
