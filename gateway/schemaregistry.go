package gateway

import (
	"context"
	"fmt"

	"github.com/strandline-io/strandline/gateway/internal/schemaregistry"
)

// SchemaRegistryConfig locates the Confluent-compatible registry from which rules read schemas.
type SchemaRegistryConfig struct {
	URL                string // comma-separated; empty: none
	Username, Password string
	Token              string
}

func (c *Config) schemaRegistrySettings() []setting {
	r := &c.SchemaRegistry
	return []setting{
		address("schema_registry.url", &r.URL, "Comma-separated URLs of a Confluent-compatible schema registry, "+
			"with which rules, policies, erase requests and readers decode values. Empty: only plain JSON is decoded."),
		secret("schema_registry.username", &r.Username, "User name or API key for the schema registry."),
		secret("schema_registry.password", &r.Password, "Password or API secret for the schema registry."),
		secret("schema_registry.token", &r.Token, "Bearer token for the schema registry, instead of a user name."),
	}
}

func (r SchemaRegistryConfig) client() schemaregistry.Config {
	return schemaregistry.Config{URLs: r.URL, Username: r.Username, Password: r.Password, Token: r.Token}
}

// Check sends one request to the registry, as a node would. It succeeds if none is configured.
func (r SchemaRegistryConfig) Check(ctx context.Context) error {
	c, err := schemaregistry.New(r.client())
	if c == nil || err != nil {
		return err
	}
	return c.Check(ctx)
}

func (c *Config) checkSchemaRegistry() error {
	if err := c.SchemaRegistry.client().Valid(); err != nil {
		return fmt.Errorf("schema_registry: %w", err)
	}
	return nil
}
