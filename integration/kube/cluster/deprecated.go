package cluster

import "context"

// Address is the former name of HostIP.
//
// Deprecated: Use HostIP.
const Address = HostIP

// Registry is the former name of RegistryAddress.
//
// Deprecated: Use RegistryAddress.
const Registry = RegistryAddress

// Missing is the former name of CheckPrerequisites.
//
// Deprecated: Use CheckPrerequisites.
func Missing() error {
	return CheckPrerequisites()
}

// Logs is the former name of LogTails.
//
// Deprecated: Use LogTails.
func (c *Cluster) Logs(maxBytesPerLog int) string {
	return c.LogTails(maxBytesPerLog)
}

// Stop is the former name of StopComponent.
//
// Deprecated: Use StopComponent.
func (c *Cluster) Stop(name string) {
	c.StopComponent(name)
}

// Push is the former name of PushImage.
//
// Deprecated: Use PushImage.
func Push(ctx context.Context, imageName, binaryPath string, env ...string) error {
	return PushImage(ctx, imageName, binaryPath, env...)
}
