package kube

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/slimfaas/slimfaas/shared/logquery"
)

func TestLogOptionsBecomeQueryParameters(t *testing.T) {
	t.Parallel()
	for options, want := range map[logquery.Options]string{
		{TailLines: 5}: "container=web&tailLines=5",
		{Follow: true, Timestamps: true, Since: time.Unix(60, 5)}: "container=web&follow=true&" +
			"sinceTime=1970-01-01T00%3A01%3A00Z&tailLines=0&timestamps=true",
	} {
		query, err := parameterCodec.EncodeParameters(newPodLogOptions("web", options), corev1.SchemeGroupVersion)
		if err != nil || query.Encode() != want {
			t.Errorf("%+v: got %s, %v; want %s", options, query.Encode(), err, want)
		}
	}
}
