package dockeragent

import "testing"

func TestWorkloadHasImage(t *testing.T) {
	t.Parallel()
	fixture := newEventFixture(t)
	fixture.shop.Config.Image = "shop:2"
	fixture.updateContainer("shop", newContainerInfo(fixture.shop, nil, nil), true)
	if len(fixture.inventory.workloads) != 1 {
		t.Fatalf("%d workloads", len(fixture.inventory.workloads))
	}
	for _, w := range fixture.inventory.workloads {
		if image := w.toWire().Image; image != "shop:2" {
			t.Errorf("image %q", image)
		}
	}
}
