{{- if int .Values.nodePort }}
apiVersion: v1
kind: Service
metadata:
  name: slimfaas-nodeport
  namespace: {{ quote .Release.Namespace }}
spec:
  type: NodePort
  externalTrafficPolicy: Local
  selector:
    app: slimfaas
  ports:
    - name: http
      port: 5000
      targetPort: 5000
      nodePort: {{ .Values.nodePort }}
{{- end }}
