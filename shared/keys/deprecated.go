package keys

// Local is the file name of the token for the API of the agent, the process that starts replicas on one
// machine. It is the former name of AgentTokenFile.
//
// Deprecated: Use AgentTokenFile.
const Local = AgentTokenFile

// CertificateLife is how long a certificate is valid. It is the former name of CertificateValidity.
//
// Deprecated: Use CertificateValidity.
const CertificateLife = CertificateValidity

// Make creates the keys, passwords and tokens that dir does not have yet. It is the former name of
// EnsureSecrets.
//
// Deprecated: Use EnsureSecrets.
func Make(dir string) error {
	return EnsureSecrets(dir)
}

// Certify prepares the subdirectory name of dir for one process: it copies the secrets that role (edge, queue
// or scaler) needs, and issues a certificate for role, name and extraNames. It is the former name of
// ProvisionProcess.
//
// Deprecated: Use ProvisionProcess.
func Certify(dir, role, name string, extraNames ...string) error {
	return ProvisionProcess(dir, role, name, extraNames...)
}
