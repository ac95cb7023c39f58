{{/* Short enough for the labels that Kubernetes derives from a StatefulSet's name. */}}
{{- define "highwater.name" -}}
{{- $name := .Release.Name -}}
{{- if not (contains "highwater" $name) }}{{ $name = printf "%s-highwater" $name }}{{ end -}}
{{- if gt (len $name) 50 }}{{ fail (printf "the name %s has more than 50 characters" $name) }}
{{- end -}}
{{- $name -}}
{{- end -}}

{{- define "highwater.selector" -}}
app.kubernetes.io/name: highwater
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "highwater.labels" -}}
{{ include "highwater.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | replace "+" "_" | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end -}}

{{/* A broker's name in the headless service, with {id}. */}}
{{- define "highwater.host" -}}
{{- $name := include "highwater.name" . -}}
{{ $name }}-{id}.{{ $name }}-brokers.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{/* The port that outside clients dial. Takes a list: the values, a protocol, a broker's id. */}}
{{- define "highwater.externalPort" -}}
{{- $external := (index . 0).external -}}
{{- if eq $external.type "NodePort" -}}
{{ add (get $external.nodePortBase (index . 1)) (index . 2) }}
{{- else -}}
{{ get $external.ports (index . 1) }}
{{- end -}}
{{- end -}}
