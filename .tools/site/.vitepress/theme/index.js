import DefaultTheme from "vitepress/theme-without-fonts";
import OpenApi from "./OpenApi.vue";
import "./style.css";

export default {
  extends: DefaultTheme,
  enhanceApp: ({ app }) => app.component("OpenApi", OpenApi),
};
