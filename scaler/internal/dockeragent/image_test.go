package dockeragent

import "testing"

func TestWorkloadHasImage(t *testing.T) {
	t.Parallel()
	fixture := newEventFixture(t)
	fixture.shop.Config.Image = "shop:2"
	fixture.updateContainer("shop", newContainerInfo(fixture.shop, nil, nil), true)
	if len(fixture.workloads) != 1 {
		t.Fatalf("%d workloads", len(fixture.workloads))
	}
	for _, w := range fixture.workloads {
		if image := w.toWire().Image; image != "shop:2" {
			t.Errorf("image %q", image)
		}
	}
}
