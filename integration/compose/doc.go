// Package compose tests docker-compose.yaml on a real container engine, with ordinary use, configuration
// errors and crashes. Run it with `make e2e-compose`.
//
// docker-driver is the agent that starts and stops containers for the scaler. A clone is a container that it
// copies from the user's container to add a replica. Log lines that start with "figure" report measurements.
package compose
