package validate

import (
	"fmt"
	"maps"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/slimfaas/slimfaas/shared/function"
)

// composeService holds the keys of a Compose service that determine its DNS names.
type composeService struct {
	Image         string
	Labels        yaml.Node
	Hostname      string
	ContainerName string `yaml:"container_name"`
	NetworkMode   string `yaml:"network_mode"`
	Networks      yaml.Node
}

// namesByNetwork returns the names that resolve to the service on each of its networks.
func (s *composeService) namesByNetwork(serviceName string) map[string][]string {
	var aliases map[string]struct{ Aliases []string }
	_ = s.Networks.Decode(&aliases) // the list form has no aliases
	networks := slices.Collect(maps.Keys(decodeStringMap(&s.Networks)))
	if len(networks) == 0 && s.NetworkMode == "" {
		networks = []string{"default"}
	}
	names := map[string][]string{}
	for _, network := range networks {
		all := append([]string{serviceName, s.ContainerName, s.Hostname}, aliases[network].Aliases...)
		slices.Sort(all)
		names[network] = slices.DeleteFunc(slices.Compact(all), func(name string) bool { return name == "" })
	}
	return names
}

// checkComposeAliases warns about names that resolve both to SlimFaas and to a function. A network alias on SlimFaas
// lets callers keep a function's old host name, but only if the function has given that name up.
func (r *Report) checkComposeAliases(servicesNode *yaml.Node) {
	var services map[string]*composeService
	if servicesNode.Decode(&services) != nil {
		return // leave it to Compose to report the malformed file
	}
	maps.DeleteFunc(services, func(_ string, s *composeService) bool { return s == nil })
	serviceNames := slices.Sorted(maps.Keys(services))
	for _, proxyName := range serviceNames {
		proxy := services[proxyName]
		if !function.IsSlimFaasImage(proxy.Image) {
			continue
		}
		proxyNames := proxy.namesByNetwork(proxyName)
		for _, functionName := range serviceNames {
			if !function.IsFunction(decodeStringMap(&services[functionName].Labels)) {
				continue
			}
			functionNames := services[functionName].namesByNetwork(functionName)
			for _, network := range slices.Sorted(maps.Keys(functionNames)) {
				for _, name := range functionNames[network] {
					if slices.Contains(proxyNames[network], name) {
						r.addWarning(proxy.Networks.Line, functionName, ambiguousNameWarning(name, proxyName, network))
					}
				}
			}
		}
	}
}

func ambiguousNameWarning(name, proxyName, network string) string {
	return fmt.Sprintf("the name %s resolves both to this function and to %s on the network %s, so some connections "+
		"bypass SlimFaas and are cut when the function sleeps; rename the function (to %s-server, for example), "+
		"or move it to a network that only %s shares", name, proxyName, network, name, proxyName)
}
