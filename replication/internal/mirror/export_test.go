package mirror

// ConfigurationMessage returns a site's message with any bytes as its configuration.
func ConfigurationMessage(sealed []byte) ([]byte, error) {
	return encode(newCodec(), &siteRequest{Version: wireVersion, Configuration: sealed})
}

// StateMessage returns the message that asks for a target's state.
func StateMessage(source string) ([]byte, error) {
	return encode(newCodec(), &request{Version: wireVersion, Source: source})
}

// MaxConfiguration is the limit of ConfigurationMessage.
const MaxConfiguration = maxConfiguration
