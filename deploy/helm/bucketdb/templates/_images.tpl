{{/* A pod's imagePullSecrets, or nothing. An entry of the value is {name: NAME}, or only the name. */}}
{{- define "pullSecrets" -}}
{{- $secrets := list -}}
{{- range .Values.imagePullSecrets -}}
{{- $secrets = append $secrets (ternary . (dict "name" (toString .)) (kindIs "map" .)) -}}
{{- end -}}
{{- with $secrets }}{{ toJson . }}{{ end -}}
{{- end }}
