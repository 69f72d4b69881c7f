package hubapi

// SecretVariablesPath takes SecretVariables, and answers with EncryptedVariables.
const SecretVariablesPath = "/v1/secrets/variables"

// SecretVariables asks the hub to encrypt values for the repository. The hub stores nothing.
type SecretVariables struct {
	Items []SecretVariable `json:"items"`
	// Recipients are the public age keys of further hubs. They apply only to items that have a value.
	Recipients []string `json:"recipients,omitempty"`
}

// SecretVariable is one secret variable of one site.
type SecretVariable struct {
	Site string `json:"site"`
	Name string `json:"name"` // NAME or APP.NAME
	// Region can decrypt the result, besides this hub and the region that has the site now.
	Region string `json:"region,omitempty"`
	// Value is in clear text. Without one, Encrypted is encrypted again.
	Value string `json:"value,omitempty"`
	// Encrypted is what the repository has. It is returned as it is if it has the right value and the right keys.
	Encrypted string `json:"encrypted,omitempty"`
}

// EncryptedVariables has one item for each of the request's, in their order.
type EncryptedVariables struct {
	Items []EncryptedVariable `json:"items"`
}

// EncryptedVariable has one of its fields set.
type EncryptedVariable struct {
	Encrypted string `json:"encrypted,omitempty"`
	// Problem is why an item without a value cannot be encrypted again.
	Problem string `json:"problem,omitempty"`
}
