<!-- Renders the OpenAPI document with Swagger UI, which only this page loads. -->
<script setup>
import { useData, withBase } from "vitepress";
import { onMounted, onUnmounted, ref, watchPostEffect } from "vue";

const container = ref();
const { isDark } = useData();

function render() {
  window.SwaggerUIBundle({
    domNode: container.value,
    url: withBase("/openapi.json"),
    defaultModelRendering: "model",
    supportedSubmitMethods: [], // there is no edge to send requests to
    validatorUrl: null,
  });
}

onMounted(() => {
  const script = Object.assign(document.createElement("script"), { src: withBase("/swagger-ui-bundle.js") });
  script.addEventListener("load", render);
  container.value.after(script);
  watchPostEffect(() => document.documentElement.classList.toggle("dark-mode", isDark.value));
});
onUnmounted(() => document.documentElement.classList.remove("dark-mode"));
</script>

<template>
  <div class="vp-raw">
    <link rel="stylesheet" :href="withBase('/swagger-ui.css')">
    <div ref="container"></div>
  </div>
</template>
