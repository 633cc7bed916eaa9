FROM python:3.13-slim
RUN pip install --no-cache-dir "flask<4" "psycopg2-binary<3" gunicorn
WORKDIR /app
COPY --chown=nobody app.py .
USER nobody
EXPOSE 8000
CMD ["gunicorn", "--bind", "0.0.0.0:8000", "--threads", "4", "app:app"]
