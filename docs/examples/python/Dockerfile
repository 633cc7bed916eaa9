FROM python:3.13-slim
RUN pip install --no-cache-dir "flask<4" gunicorn
COPY app.py .
EXPOSE 8000
CMD ["gunicorn", "--bind", "0.0.0.0:8000", "app:app"]
