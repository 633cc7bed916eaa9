package triggers

import "testing"

// Link-local addresses include the metadata services of clouds.
func TestLinkLocalIsNotScraped(t *testing.T) {
	for _, address := range []string{"169.254.169.254:80", "[fe80::1]:80", "[fd00:ec2::254]:80"} {
		if err := checkScrapeAddress(address, true); err == nil {
			t.Errorf("%s may be scraped", address)
		}
	}
}
