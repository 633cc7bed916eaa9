package podtest

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/diff"
	"k8s.io/client-go/tools/cache"
	"sigs.k8s.io/randfill"
)

// CheckTransformTwice fails the test if an informer transform changes its own result, for random objects of the
// example's type.
func CheckTransformTwice(t *testing.T, example runtime.Object, transform cache.TransformFunc) {
	t.Helper()
	for seed := range int64(300) {
		object := example.DeepCopyObject()
		newFiller(seed).Fill(object)
		object.(metav1.Object).SetName("web")
		once, err := transform(object)
		if err != nil {
			t.Fatal(err)
		}
		twice, err := transform(once.(runtime.Object).DeepCopyObject())
		if err != nil {
			t.Fatal(err)
		}
		if !equality.Semantic.DeepEqual(once, twice) {
			t.Fatalf("a second transform of the %T of seed %d changes it:\n%s", example, seed, diff.Diff(once, twice))
		}
	}
}

// newFiller returns a source of random objects, in which the values that transforms look for are common.
func newFiller(seed int64) *randfill.Filler {
	return randfill.NewWithSeed(seed).NilChance(0.5).NumElements(1, 2).Funcs(
		oneOf("main", "web", "argocd-controller"),
		oneOf(int32(1), 8080),
		oneOf(corev1.ContainerRestartPolicyAlways),
		oneOf(corev1.ProtocolTCP, corev1.ProtocolUDP),
		oneOf(corev1.PodReady, corev1.PodScheduled, corev1.PodInitialized),
		oneOf(corev1.ResourceMemory, corev1.ResourceCPU),
		oneOf(resource.MustParse("1"), resource.MustParse("64Mi")),
		oneOf(*metav1.NewFieldsV1(`{"f:spec":{"f:replicas":{}}}`), *metav1.NewFieldsV1(`{}`)),
		func(m *map[string]string, c randfill.Continue) {
			*m = map[string]string{}
			for _, entry := range [][2]string{
				{"SlimFaas/Function", "true"}, {"SlimFaas/Job", "true"}, {"SlimFaas/TargetFunction", "web"},
				{"pod-template-hash", "5d9f"}, {"rollouts-pod-template-hash", "5d9f"}, {"controller-revision-hash", "5d9f"},
				{"slimfaas.io/job", "backup"}, {"app.kubernetes.io/component", "edge"}, {"team", "shop"},
				{corev1.LastAppliedConfigAnnotation, `{"spec":{"replicas":2}}`},
			} {
				if c.Bool() {
					(*m)[entry[0]] = entry[1]
				}
			}
		},
	)
}

func oneOf[T any](values ...T) func(*T, randfill.Continue) {
	return func(v *T, c randfill.Continue) { *v = values[c.Intn(len(values))] }
}
