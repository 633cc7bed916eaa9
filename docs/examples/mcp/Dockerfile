FROM node:26-slim
WORKDIR /app
COPY package.json server.js ./
RUN npm install
ENV BIND=0.0.0.0 PORT=3001
EXPOSE 3001
CMD ["node", "server.js"]
