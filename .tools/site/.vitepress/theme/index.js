import { onContentUpdated } from "vitepress";
import DefaultTheme from "vitepress/theme-without-fonts";
import OpenApi from "./OpenApi.vue";
import "./style.css";

// revealCurrentPage scrolls the sidebar if the current page is out of its view.
function revealCurrentPage() {
  const sidebar = document.querySelector(".VPSidebar");
  const item = sidebar?.querySelector(".is-active")?.getBoundingClientRect();
  const navHeight = 64;
  if (item && (item.top < navHeight || item.bottom > innerHeight)) sidebar.scrollTop += item.top - innerHeight / 2;
}

export default {
  extends: DefaultTheme,
  enhanceApp: ({ app }) => app.component("OpenApi", OpenApi),
  setup: () => onContentUpdated(() => requestAnimationFrame(revealCurrentPage)),
};
